package handfast;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** Encrypts and decrypts bodies, in the format that all clients share. A ciphertext is bound to its signer (S23). */
final class Encryption {
    static final String HEADER = "handfast-encryption";

    private Encryption() { }

    static byte[] header(PublicKey recipient) {
        return ("1 " + recipient.id()).getBytes(US_ASCII);
    }

    /** {@code signer} is null for a message that is not signed. */
    static byte[] encrypt(byte[] body, PublicKey recipient, PrivateKey signer) {
        return Hpke.seal(recipient.key(), info(signer == null ? "" : signer.publicKey().id()), body);
    }

    /** Returns null unless there is one well-formed header. */
    static String recipientId(List<Map.Entry<String, byte[]>> headers) {
        List<byte[]> values = Received.valuesOf(headers, HEADER);
        String text = values.size() == 1 ? new String(values.get(0), US_ASCII) : "";
        return text.matches("1 [0-9a-f]{16}") ? text.substring(2) : null;
    }

    static byte[] decrypt(byte[] body, List<Map.Entry<String, byte[]>> headers, List<PrivateKey> keys) {
        String recipient = recipientId(headers);
        if (recipient == null) {
            throw new BadEncryptionException(Received.valuesOf(headers, HEADER).isEmpty()
                ? "the message is not encrypted" : "the encryption header is malformed");
        }
        PrivateKey key = keys.stream().filter(each -> each.publicKey().id().equals(recipient)).findFirst()
            .orElseThrow(() -> new BadEncryptionException("encrypted for key " + recipient + ", not for "
                + keys.stream().map(each -> each.publicKey().id()).collect(Collectors.joining(" or "))));
        byte[] plaintext = Hpke.open(key, info(signerId(headers)), new byte[0], body);
        if (plaintext == null) {
            throw new BadEncryptionException("the message cannot be decrypted: its body or its signer was changed");
        }
        return plaintext;
    }

    private static String signerId(List<Map.Entry<String, byte[]>> headers) {
        try {
            return Received.valuesOf(headers, SignatureHeader.NAME).isEmpty()
                ? "" : SignatureHeader.of(headers).keyId();
        } catch (BadSignatureException malformed) {
            throw new BadEncryptionException("the message cannot be decrypted: its signature header is malformed");
        }
    }

    private static byte[] info(String signerId) {
        return ("handfast-1" + signerId).getBytes(US_ASCII);
    }
}
