package handfast;

import java.time.Instant;

/**
 * The result of verifying a signature.
 *
 * @param name the user for whom the key is registered, or its name among the trusted keys
 * @param keyId the ID of the key
 * @param nonce unique for each signature; store it under a unique key to detect a message that is sent twice
 * @param signedAt the time of the signature, by the sender's clock
 */
public record Signer(String name, String keyId, String nonce, Instant signedAt) { }
