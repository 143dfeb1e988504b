package handfast;

import java.math.BigInteger;
import java.security.AlgorithmParameters;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.MessageDigest;
import java.security.Signature;
import java.security.SignatureException;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.ECPublicKey;
import java.security.spec.ECFieldFp;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.ECPoint;
import java.security.spec.ECPrivateKeySpec;
import java.security.spec.ECPublicKeySpec;
import java.util.HexFormat;
import javax.crypto.KeyAgreement;

/** The JDK's algorithms on the curve P-256, and the encoding of its points, for which the JDK has no API. */
final class P256 {
    static final int NUMBER_BYTES = 32;
    static final int POINT_BYTES = 1 + 2 * NUMBER_BYTES;

    private static final String ECDSA = "SHA256withECDSAinP1363Format";
    private static final ECParameterSpec CURVE = call(() -> {
        AlgorithmParameters parameters = AlgorithmParameters.getInstance("EC");
        parameters.init(new ECGenParameterSpec("secp256r1"));
        return parameters.getParameterSpec(ECParameterSpec.class);
    });
    private static final BigInteger PRIME = ((ECFieldFp) CURVE.getCurve().getField()).getP();

    /** Work that fails only if the JVM lacks an algorithm. */
    interface Call<T> {
        T run() throws GeneralSecurityException;
    }

    private P256() { }

    static <T> T call(Call<T> call) {
        try {
            return call.run();
        } catch (GeneralSecurityException error) {
            throw new IllegalStateException("this JVM cannot sign or encrypt with P-256: " + error, error);
        }
    }

    static byte[] sha256(byte[] data) {
        return call(() -> MessageDigest.getInstance("SHA-256")).digest(data);
    }

    static KeyPair generate() {
        return call(() -> {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("EC");
            generator.initialize(CURVE);
            return generator.generateKeyPair();
        });
    }

    /** Returns null if the number is no key. */
    static ECPrivateKey privateKey(BigInteger scalar) {
        ECPrivateKeySpec spec = new ECPrivateKeySpec(scalar, CURVE);
        return isScalar(scalar) ? (ECPrivateKey) call(() -> KeyFactory.getInstance("EC").generatePrivate(spec)) : null;
    }

    /** Reads a point in either form of SEC 1. Returns null unless it is on the curve. */
    static ECPublicKey publicKey(byte[] point) {
        boolean compressed = point.length == 1 + NUMBER_BYTES && (point[0] == 2 || point[0] == 3);
        if (!compressed && (point.length != POINT_BYTES || point[0] != 4)) {
            return null;
        }
        BigInteger x = new BigInteger(1, point, 1, NUMBER_BYTES);
        BigInteger square = x.pow(3).add(CURVE.getCurve().getA().multiply(x)).add(CURVE.getCurve().getB()).mod(PRIME);
        BigInteger y =
            compressed ? root(square, point[0] == 3) : new BigInteger(1, point, 1 + NUMBER_BYTES, NUMBER_BYTES);
        if (x.max(y).compareTo(PRIME) >= 0 || !y.multiply(y).mod(PRIME).equals(square)) {
            return null;
        }
        return publicKey(new ECPoint(x, y));
    }

    private static ECPublicKey publicKey(ECPoint point) {
        return (ECPublicKey) call(() -> KeyFactory.getInstance("EC").generatePublic(new ECPublicKeySpec(point, CURVE)));
    }

    /** The prime is 3 modulo 4, so a power gives a square root. */
    private static BigInteger root(BigInteger square, boolean odd) {
        BigInteger root = square.modPow(PRIME.add(BigInteger.ONE).shiftRight(2), PRIME);
        return root.testBit(0) == odd ? root : PRIME.subtract(root);
    }

    /**
     * A file need not have the public key, and the JDK does not derive it. An agreement with the curve's generator
     * gives its x, and a signature tells which of the two points with that x it is.
     */
    static ECPublicKey publicKeyOf(ECPrivateKey key) {
        byte[] point = new byte[1 + NUMBER_BYTES];
        System.arraycopy(agree(key, publicKey(CURVE.getGenerator())), 0, point, 1, NUMBER_BYTES);
        point[0] = 2;
        if (!isValid(publicKey(point), sign(key, point), point)) {
            point[0] = 3;
        }
        return publicKey(point);
    }

    /** Returns the uncompressed point. */
    static byte[] point(ECPublicKey key) {
        return HexFormat.of().parseHex(String.format("04%064x%064x", key.getW().getAffineX(), key.getW().getAffineY()));
    }

    static byte[] agree(ECPrivateKey own, ECPublicKey other) {
        return call(() -> {
            KeyAgreement agreement = KeyAgreement.getInstance("ECDH");
            agreement.init(own);
            agreement.doPhase(other, true);
            return agreement.generateSecret();
        });
    }

    static byte[] sign(ECPrivateKey key, byte[] data) {
        return call(() -> {
            Signature signer = Signature.getInstance(ECDSA);
            signer.initSign(key);
            signer.update(data);
            return signer.sign();
        });
    }

    static boolean isValid(ECPublicKey key, byte[] signature, byte[] data) {
        // Before 17.0.3, the JDK accepts a signature of zeros for any data (CVE-2022-21449).
        if (!isScalar(new BigInteger(1, signature, 0, NUMBER_BYTES))
                || !isScalar(new BigInteger(1, signature, NUMBER_BYTES, NUMBER_BYTES))) {
            return false;
        }
        return call(() -> {
            Signature verifier = Signature.getInstance(ECDSA);
            verifier.initVerify(key);
            verifier.update(data);
            try {
                return verifier.verify(signature);
            } catch (SignatureException malformed) {
                return false;
            }
        });
    }

    private static boolean isScalar(BigInteger number) {
        return number.signum() > 0 && number.compareTo(CURVE.getOrder()) < 0;
    }
}
