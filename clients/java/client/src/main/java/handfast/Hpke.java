package handfast;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.ECPublicKey;
import java.util.Arrays;
import javax.crypto.AEADBadTagException;
import javax.crypto.Cipher;
import javax.crypto.Mac;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.SecretKeySpec;

/**
 * HPKE (RFC 9180) for a single message in base mode, with DHKEM(P-256), HKDF-SHA256 and AES-128-GCM. Java 25 has the
 * algorithms, but not their combination. A sealed message is the encapsulated key, followed by the ciphertext.
 */
final class Hpke {
    private static final byte[] KEM = {'K', 'E', 'M', 0, 0x10};
    private static final byte[] SUITE = {'H', 'P', 'K', 'E', 0, 0x10, 0, 1, 0, 1};
    private static final byte[] VERSION = "HPKE-v1".getBytes(US_ASCII);
    private static final byte[] BASE_MODE = {0};
    private static final byte[] EMPTY = {};
    private static final int HASH_BYTES = 32;
    private static final int KEY_BYTES = 16;
    private static final int NONCE_BYTES = 12;
    private static final int TAG_BYTES = 16;

    private Hpke() { }

    static byte[] seal(ECPublicKey recipient, byte[] info, byte[] plaintext) {
        KeyPair ephemeral = P256.generate();
        byte[] encapsulated = P256.point((ECPublicKey) ephemeral.getPublic());
        byte[] agreed = P256.agree((ECPrivateKey) ephemeral.getPrivate(), recipient);
        byte[] sealed = Arrays.copyOf(encapsulated, P256.POINT_BYTES + plaintext.length + TAG_BYTES);
        P256.call(() -> cipher(Cipher.ENCRYPT_MODE, agreed, encapsulated, recipient, info)
            .doFinal(plaintext, 0, plaintext.length, sealed, P256.POINT_BYTES));
        return sealed;
    }

    /** Returns null if the message was changed, or was sealed with other arguments. */
    static byte[] open(PrivateKey key, byte[] info, byte[] associated, byte[] sealed) {
        byte[] encapsulated = Arrays.copyOf(sealed, P256.POINT_BYTES);
        ECPublicKey ephemeral = P256.publicKey(encapsulated);
        if (ephemeral == null || sealed.length < P256.POINT_BYTES + TAG_BYTES) {
            return null;
        }
        byte[] agreed = P256.agree(key.key(), ephemeral);
        return P256.call(() -> {
            Cipher cipher = cipher(Cipher.DECRYPT_MODE, agreed, encapsulated, key.publicKey().key(), info);
            cipher.updateAAD(associated);
            try {
                return cipher.doFinal(sealed, P256.POINT_BYTES, sealed.length - P256.POINT_BYTES);
            } catch (AEADBadTagException changed) {
                return null;
            }
        });
    }

    /** Sections 4.1 and 5.1 of the RFC. */
    private static Cipher cipher(int mode, byte[] agreed, byte[] encapsulated, ECPublicKey recipient, byte[] info)
            throws GeneralSecurityException {
        byte[] shared = expand(KEM, extract(KEM, EMPTY, "eae_prk", agreed), "shared_secret", HASH_BYTES,
            encapsulated, P256.point(recipient));
        byte[][] context =
            {BASE_MODE, extract(SUITE, EMPTY, "psk_id_hash", EMPTY), extract(SUITE, EMPTY, "info_hash", info)};
        byte[] secret = extract(SUITE, shared, "secret", EMPTY);
        Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding");
        cipher.init(mode, new SecretKeySpec(expand(SUITE, secret, "key", KEY_BYTES, context), "AES"),
            new GCMParameterSpec(8 * TAG_BYTES, expand(SUITE, secret, "base_nonce", NONCE_BYTES, context)));
        return cipher;
    }

    private static byte[] extract(byte[] suite, byte[] salt, String label, byte[] input)
            throws GeneralSecurityException {
        byte[] key = salt.length == 0 ? new byte[HASH_BYTES] : salt;
        return hmac(key, VERSION, suite, label.getBytes(US_ASCII)).doFinal(input);
    }

    /** No result is longer than the first block of HKDF. */
    private static byte[] expand(byte[] suite, byte[] key, String label, int length, byte[]... context)
            throws GeneralSecurityException {
        Mac mac = hmac(key, new byte[] {0, (byte) length}, VERSION, suite, label.getBytes(US_ASCII));
        Arrays.stream(context).forEach(mac::update);
        return Arrays.copyOf(mac.doFinal(new byte[] {1}), length);
    }

    private static Mac hmac(byte[] key, byte[]... parts) throws GeneralSecurityException {
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(key, "HmacSHA256"));
        Arrays.stream(parts).forEach(mac::update);
        return mac;
    }
}
