package handfast;

import java.nio.file.Path;
import java.security.interfaces.ECPublicKey;
import java.util.Base64;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A P-256 key that verifies signatures, or that messages are encrypted to. */
public final class PublicKey {
    /** The DER of the algorithm and its curve. */
    static final String ALGORITHM = "301306072a8648ce3d020106082a8648ce3d030107";

    private static final String UNCOMPRESSED = "3059" + ALGORITHM + "034200";
    private static final Pattern FORM = Pattern.compile("(?:" + UNCOMPRESSED + "|3039" + ALGORITHM + "032200)(.+)");
    private static final HexFormat HEX = HexFormat.of();
    private static final int ID_BYTES = 8;

    private final ECPublicKey key;
    private final byte[] der;
    private final String id;

    PublicKey(ECPublicKey key) {
        this.key = key;
        der = HEX.parseHex(UNCOMPRESSED + HEX.formatHex(P256.point(key)));
        id = HEX.formatHex(P256.sha256(der), 0, ID_BYTES);
    }

    /**
     * Reads a file from {@code handfast keypair create} or {@code openssl pkey -pubout}.
     *
     * @throws IllegalArgumentException for any other file
     */
    public static PublicKey read(Path file) {
        return Pem.read(file, PublicKey::fromPem);
    }

    /** Reads the text of such a file. */
    public static PublicKey fromPem(String text) {
        if (text.contains("PRIVATE KEY-----")) {
            throw new IllegalArgumentException(
                "this is a private key, but a P-256 public key is needed, such as NAME.pub");
        }
        if (text.contains("CERTIFICATE-----")) {
            throw new IllegalArgumentException(
                "this is a certificate, but a P-256 public key is needed; see: openssl x509 -pubkey");
        }
        return fromDer(Pem.block(text, "PUBLIC KEY"));
    }

    /** Reads a SubjectPublicKeyInfo, as {@link java.security.Key#getEncoded} returns it. */
    public static PublicKey fromDer(byte[] der) {
        Matcher found = FORM.matcher(HEX.formatHex(der));
        ECPublicKey key = found.matches() ? P256.publicKey(HEX.parseHex(found.group(1))) : null;
        if (key == null) {
            throw new IllegalArgumentException("this is not a P-256 public key; " + Pem.CREATE);
        }
        return new PublicKey(key);
    }

    /** Returns the ID by which messages and the server's tools name the key. */
    public String id() {
        return id;
    }

    /** Returns the key as the value of a queue's setting {@code recipient}. */
    public String toBase64() {
        return Base64.getEncoder().encodeToString(der);
    }

    ECPublicKey key() {
        return key;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof PublicKey that && key.getW().equals(that.key.getW());
    }

    @Override
    public int hashCode() {
        return id.hashCode();
    }

    @Override
    public String toString() {
        return "public key " + id;
    }
}
