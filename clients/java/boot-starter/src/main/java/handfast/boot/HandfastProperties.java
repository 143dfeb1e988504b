package handfast.boot;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.StringUtils;

/**
 * The properties that begin with {@code handfast.}. All are optional, and an empty string property is absent.
 *
 * @param server the URL of the server or cluster
 * @param key the API key
 * @param resource the name under which the database of the primary {@code DataSource} is registered
 * @param definitions a file to apply at the start, such as {@code classpath:handfast.toml}
 * @param trustedPackages the packages whose classes a received {@code ObjectMessage} may contain
 * @param listenerTimeout the time after which a listener is cancelled
 * @param detachEntities whether JPA's entities are detached between the services of a listener
 * @param atomicByDefault whether listeners without {@code @Transactional} are atomic, and sends outside of atomic
 *     listeners join their transaction
 * @param dropExpired whether sent messages are dropped at their time to live, and not dead-lettered. The default is
 *     the opposite of {@code atomicByDefault}, because Artemis keeps them out of its dead-letter queue
 */
@ConfigurationProperties(prefix = "handfast", ignoreUnknownFields = false)
public record HandfastProperties(String server, String key, String resource, String definitions,
        List<String> trustedPackages, Duration listenerTimeout, @DefaultValue("true") boolean detachEntities,
        @DefaultValue("true") boolean atomicByDefault, Boolean dropExpired) {
    /** Replaces each empty text by null, and applies the defaults. */
    public HandfastProperties {
        server = textOrNull(server);
        key = textOrNull(key);
        resource = textOrNull(resource);
        definitions = textOrNull(definitions);
        trustedPackages = trustedPackages == null ? List.of() : trustedPackages;
        dropExpired = dropExpired == null ? !atomicByDefault : dropExpired;
    }

    static String textOrNull(String value) {
        return StringUtils.hasText(value) ? value.strip() : null;
    }

    /** Leaves out the key. */
    @Override
    public String toString() {
        return "HandfastProperties[server=" + server + ", resource=" + resource + "]";
    }
}
