package handfast;

import java.util.List;

/**
 * A resource that the coordinator has added to a transaction.
 *
 * @param answer the {@code Enlisted}
 * @param deadline when the transaction times out, by {@link Clock}
 * @param waitsEnd when the join gives up waiting for the resource
 * @param undoErrors the errors of the rollback, which tell the server of writes that it has not undone
 */
record Enlisted(Fields answer, long deadline, long waitsEnd, List<Exception> undoErrors) {
    String name() {
        return resource().text(Wire.Resource.NAME);
    }

    String kind() {
        return resource().text(Wire.Resource.KIND);
    }

    Fields resource() {
        return answer.message(Wire.Enlisted.RESOURCE);
    }

    Fields xid() {
        return answer.message(Wire.Enlisted.XID);
    }

    long leftMs() {
        return Math.max(1, deadline - Clock.now());
    }

    JoinException isNoKindFor(String method) {
        return JoinException.misuse(name() + " is registered as " + kind() + " and cannot be used with " + method);
    }
}
