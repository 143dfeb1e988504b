package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.UUID;
import javax.transaction.xa.Xid;

/** An xid with readable parts. */
public record TestXid(int format, String gtrid, String bqual) implements Xid {
    public static TestXid fresh() {
        return new TestXid(7, UUID.randomUUID().toString(), "queues");
    }

    @Override
    public int getFormatId() {
        return format;
    }

    @Override
    public byte[] getGlobalTransactionId() {
        return gtrid.getBytes(UTF_8);
    }

    @Override
    public byte[] getBranchQualifier() {
        return bqual.getBytes(UTF_8);
    }
}
