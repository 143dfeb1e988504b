package handfast;

/**
 * A resource that the coordinator has added to a transaction.
 *
 * @param answer the {@code Enlisted}
 * @param deadline when the transaction times out, by {@link Clock}
 * @param waitsEnd when the join gives up waiting for the resource
 */
record Enlisted(Fields answer, long deadline, long waitsEnd) {
    String name() {
        return resource().text(Wire.Resource.NAME);
    }

    String kind() {
        return resource().text(Wire.Resource.KIND);
    }

    String address() {
        return resource().text(Wire.Resource.ADDRESS);
    }

    byte[] resourceId() {
        return resource().bytes(Wire.Resource.RESOURCE_ID);
    }

    private Fields resource() {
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
