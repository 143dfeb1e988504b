package handfast;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;

/** The public keys whose signatures a receiver accepts, with the names of their signers. */
public final class TrustedKeys {
    private final Map<String, Map.Entry<String, PublicKey>> byId = new HashMap<>();

    /** Trusts these keys. Of two names for one key, the first in alphabetical order counts. */
    public TrustedKeys(Map<String, PublicKey> byName) {
        new TreeMap<>(byName).forEach((name, key) -> byId.putIfAbsent(key.id(), Map.entry(name, key)));
    }

    /**
     * Reads one file {@code NAME.pub}, or all such files of a directory.
     *
     * @throws IllegalArgumentException if there is none, or if one is not a public key
     */
    public static TrustedKeys read(Path path) {
        Map<String, PublicKey> byName = new HashMap<>();
        for (Path file : Files.isDirectory(path) ? list(path) : List.of(path)) {
            byName.put(file.getFileName().toString().replaceFirst("\\.pub$", ""), PublicKey.read(file));
        }
        if (byName.isEmpty()) {
            throw new IllegalArgumentException(
                path + " has no file NAME.pub; copy the public key of each signer there");
        }
        return new TrustedKeys(byName);
    }

    private static List<Path> list(Path directory) {
        try (Stream<Path> files = Files.list(directory)) {
            return files.filter(file -> file.toString().endsWith(".pub")).toList();
        } catch (IOException error) {
            throw new IllegalArgumentException("the keys in " + directory + " cannot be read: " + error, error);
        }
    }

    Signer verify(Received message, String signedFor) {
        SignatureHeader signature = SignatureHeader.of(message.allHeaders());
        Map.Entry<String, PublicKey> found = byId.get(signature.keyId());
        if (found == null) {
            throw new BadSignatureException("key " + signature.keyId() + " is not trusted");
        }
        return signature.verify(found.getKey(), found.getValue(), message, signedFor);
    }
}
