package handfast;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;

/** Transfers large bodies, and the bodies of large batches, in parts. */
final class Bodies {
    static final int PART_BYTES = 256 << 10;
    static final int BYTES_MAX = 64 << 20;

    /** Beyond this total, a request carries only the bodies that are not worth a round trip of their own. */
    private static final int INLINE_BYTES_MAX = 8 << 20;
    private static final int STAGED_BYTES_MIN = 4 << 10;
    /** The server's limit on staged bytes, across all clients. */
    private static final int SEND_BYTES_MAX = 256 << 20;

    private Bodies() { }

    /** Stages bodies until the rest fit in one request, and returns its messages. {@code row}: see {@link SendRows}. */
    static List<Encoder> stage(Session session, List<Copies> copies, int row) {
        long inline = 0;
        for (Copies each : copies) {
            for (Message message : each.messages()) {
                inline += message.body().length;
            }
        }
        if (inline > SEND_BYTES_MAX) {
            throw new RefusedException(RefusedException.TOO_LARGE, "the send is too large: its bodies have " + inline
                + " bytes, and the limit is " + SEND_BYTES_MAX + "; send less at a time");
        }
        List<Encoder> encoded = new ArrayList<>();
        for (Copies each : copies) {
            for (Message message : each.messages()) {
                byte[] body = message.body();
                long staged = 0;
                if (body.length > (inline > INLINE_BYTES_MAX ? STAGED_BYTES_MIN : PART_BYTES)) {
                    staged = upload(session, body);
                    inline -= body.length;
                }
                encoded.add(message.encode(each.queue(), staged).number(Wire.NewMessage.SEND_ROW, row));
            }
        }
        return encoded;
    }

    private static long upload(Session session, byte[] body) {
        long staged = 0;
        for (int at = 0; at < body.length; at += PART_BYTES) {
            Encoder part = new Encoder().number(Wire.StageBody.BODY, staged)
                .explicitBytes(Wire.StageBody.BYTES, body, at, Math.min(PART_BYTES, body.length - at));
            staged = session.ask(Ask.STAGE_BODY, part).number(Wire.Staged.BODY);
        }
        return staged;
    }

    static byte[] download(Session session, long id, long length) {
        if (length < 0 || length > BYTES_MAX) {
            throw new UnreadableException("a body of " + length + " bytes is larger than any may be");
        }
        ByteBuffer body = ByteBuffer.allocate((int) length);
        for (int number = 0; body.hasRemaining(); number++) {
            Encoder request = new Encoder().number(Wire.ReadBody.BODY, id).number(Wire.ReadBody.PART, number);
            byte[] part = session.ask(Ask.READ_BODY, request).bytes(Wire.BodyPart.BYTES);
            if (part.length != Math.min(PART_BYTES, body.remaining())) {
                throw new UnreadableException("a body of " + length + " bytes came with another length");
            }
            body.put(part);
        }
        return body.array();
    }
}
