package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPair;
import java.util.Base64;
import java.util.HexFormat;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** What the conformance suite cannot express of signatures and encryption. */
class CryptoTest {
    private static final HexFormat HEX = HexFormat.of();

    private static JsonObject vectors;

    @BeforeAll
    static void readVectors() throws IOException {
        String text = Files.readString(Path.of("../../conformance/vectors/crypto.json"));
        vectors = JsonParser.parseString(text).getAsJsonObject();
    }

    @Test
    void eachVectorIsVerifiedOrRefused() {
        TrustedKeys trusted = new TrustedKeys(Map.of("shop", publicKey("shop"), "bank", publicKey("bank")));
        for (JsonElement each : vectors.getAsJsonArray("messages")) {
            JsonObject vector = each.getAsJsonObject();
            String result;
            try {
                result = message(vector).verify(trusted, text(vector, "signed_for")).name();
            } catch (BadSignatureException error) {
                result = error.getMessage();
            }
            JsonObject expected = vector.getAsJsonObject("verify");
            assertEquals(text(expected, expected.has("error") ? "error" : "signer"), result, text(vector, "name"));
        }
    }

    @Test
    void hpkeOpensTheVectorOfRfc9180() {
        JsonObject vector = vectors.getAsJsonObject("hpke");
        PrivateKey key = PrivateKey.fromPem(text(vector, "private"));
        assertEquals(text(vector, "pkRm"), HEX.formatHex(P256.point(key.publicKey().key())));
        byte[] opened = Hpke.open(key, HEX.parseHex(text(vector, "info")), HEX.parseHex(text(vector, "aad")),
            HEX.parseHex(text(vector, "enc") + text(vector, "ct")));
        assertEquals(text(vector, "pt"), HEX.formatHex(opened));
    }

    /** The JDK writes no public key into a private key's file. Half of the keys have an odd y. */
    @Test
    void aKeyOfTheJdkAndACompressedPointAreRead() {
        for (int round = 0; round < 16; round++) {
            KeyPair pair = P256.generate();
            PublicKey expected = PublicKey.fromDer(pair.getPublic().getEncoded());
            String base64 = Base64.getMimeEncoder().encodeToString(pair.getPrivate().getEncoded());
            String pem = "-----BEGIN PRIVATE KEY-----\n" + base64 + "\n-----END PRIVATE KEY-----\n";
            assertEquals(expected, PrivateKey.fromPem(pem).publicKey());
            String point = (expected.key().getW().getAffineY().testBit(0) ? "03" : "02")
                + HEX.formatHex(P256.point(expected.key()), 1, 1 + P256.NUMBER_BYTES);
            PublicKey compressed = PublicKey.fromDer(HEX.parseHex("3039" + PublicKey.ALGORITHM + "032200" + point));
            assertEquals(expected.id(), compressed.id());
        }
    }

    @Test
    void aCiphertextIsNeitherTextNorSignedAgain() {
        Received encrypted = vectors.getAsJsonArray("messages").asList().stream().map(JsonElement::getAsJsonObject)
            .filter(each -> "encrypted".equals(text(each, "name"))).map(CryptoTest::message).findFirst().orElseThrow();
        assertTrue(assertThrows(BadEncryptionException.class, encrypted::text).getMessage()
            .startsWith("encrypted for key " + publicKey("payroll").id()));
        Message again = encrypted.toMessage().sign(PrivateKey.generate());
        assertTrue(assertThrows(IllegalArgumentException.class, () -> again.asSent("orders")).getMessage()
            .contains("encrypted already"));
    }

    private static PublicKey publicKey(String name) {
        return PublicKey.fromPem(text(vectors.getAsJsonObject("keys").getAsJsonObject(name), "public"));
    }

    private static Received message(JsonObject vector) {
        JsonObject given = vector.getAsJsonObject("message");
        Encoder properties = new Encoder().text(Wire.Properties.LABEL, text(given, "label"))
            .bytes(Wire.Properties.CORRELATION_ID, bytes(given.get("correlation_id")))
            .text(Wire.Properties.RESPONSE_QUEUE, text(given, "response_queue"))
            .explicitNumber(Wire.Properties.PRIORITY, given.get("priority").getAsInt());
        for (JsonElement header : given.getAsJsonArray("headers")) {
            properties.message(Wire.Properties.EXTENSION,
                new Encoder().text(Wire.Header.NAME, header.getAsJsonArray().get(0).getAsString())
                .bytes(Wire.Header.VALUE, bytes(header.getAsJsonArray().get(1))));
        }
        ByteBuffer encoded = new Encoder().text(Wire.Received.QUEUE, text(vector, "queue"))
            .message(Wire.Received.PROPERTIES, properties).bytes(Wire.Received.BODY, bytes(given.get("body")))
            .text(Wire.Received.ORDER_KEY, text(given, "key")).delimited();
        // With a tag in front, the delimited message is a field.
        byte[] field = ByteBuffer.allocate(1 + encoded.remaining()).put((byte) 0x0a).put(encoded).array();
        return Received.read(null, new Fields(field).only());
    }

    private static String text(JsonObject object, String name) {
        return object.has(name) && !object.get(name).isJsonNull() ? object.get(name).getAsString() : null;
    }

    private static byte[] bytes(JsonElement base64) {
        return Base64.getDecoder().decode(base64.getAsString());
    }
}
