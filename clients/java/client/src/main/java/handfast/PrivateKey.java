package handfast;

import java.math.BigInteger;
import java.nio.file.Path;
import java.security.KeyPair;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.ECPublicKey;
import java.util.HexFormat;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A P-256 key that signs or decrypts messages. */
public final class PrivateKey {
    /** DER allows one encoding only, so these patterns of hexadecimal digits need to vary only in the lengths. */
    private static final String LENGTH = "(?:81)?..";
    private static final String SCALAR = "30" + LENGTH + "0201010420(.{64})";
    private static final Pattern PKCS8 =
        Pattern.compile("30" + LENGTH + "02010[01]" + PublicKey.ALGORITHM + "04" + LENGTH + SCALAR);
    private static final Pattern SEC1 = Pattern.compile(SCALAR + "a00a06082a8648ce3d030107");

    private final ECPrivateKey key;
    private final PublicKey publicKey;

    private PrivateKey(ECPrivateKey key, ECPublicKey publicKey) {
        this.key = key;
        this.publicKey = new PublicKey(publicKey);
    }

    /** Creates a key that exists only in this process. */
    public static PrivateKey generate() {
        KeyPair pair = P256.generate();
        return new PrivateKey((ECPrivateKey) pair.getPrivate(), (ECPublicKey) pair.getPublic());
    }

    /**
     * Reads a file from {@code handfast keypair create} or OpenSSL.
     *
     * @throws IllegalArgumentException for any other file
     */
    public static PrivateKey read(Path file) {
        return Pem.read(file, PrivateKey::fromPem);
    }

    /** Reads the text of such a file. */
    public static PrivateKey fromPem(String text) {
        boolean traditional = text.contains("EC PRIVATE KEY-----");
        byte[] der = Pem.block(text, traditional ? "EC PRIVATE KEY" : "PRIVATE KEY");
        Matcher found = (traditional ? SEC1 : PKCS8).matcher(HexFormat.of().formatHex(der));
        ECPrivateKey key = found.lookingAt() ? P256.privateKey(new BigInteger(found.group(1), 16)) : null;
        if (key != null) {
            return new PrivateKey(key, P256.publicKeyOf(key));
        }
        if (text.contains("ENCRYPTED PRIVATE KEY-----") || text.contains("4,ENCRYPTED")) {
            throw new IllegalArgumentException(
                "this key has a passphrase, but a P-256 private key without one is needed; see: openssl pkey");
        }
        throw new IllegalArgumentException(text.contains("PUBLIC KEY-----")
            ? "this is a public key, but a P-256 private key is needed, such as NAME.key"
            : "this is not a P-256 private key; " + Pem.CREATE);
    }

    /** Returns the other key of the pair. */
    public PublicKey publicKey() {
        return publicKey;
    }

    ECPrivateKey key() {
        return key;
    }

    @Override
    public String toString() {
        return "private key " + publicKey.id();
    }
}
