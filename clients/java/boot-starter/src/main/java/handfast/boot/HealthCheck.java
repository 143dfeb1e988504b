package handfast.boot;

import handfast.Handfast;
import handfast.HandfastException;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Checks that the server answers and can use the application's resource, and logs each change of the result. */
public final class HealthCheck {
    private static final Log LOG = LogFactory.getLog(HealthCheck.class);

    private final Handfast client;
    private final String resource;
    private final AtomicReference<String> logged = new AtomicReference<>();

    HealthCheck(Handfast client, String resource) {
        this.client = client;
        this.resource = resource;
    }

    /** Asks the server, and returns why messages cannot be processed. */
    public Optional<String> problem() {
        String problem = ask();
        if (!Objects.equals(problem, logged.getAndSet(problem))) {
            if (problem == null) {
                LOG.info("Handfast can be used again");
            } else {
                LOG.error(problem);
            }
        }
        return Optional.ofNullable(problem);
    }

    private String ask() {
        String subject = "The Handfast server";
        try {
            client.checkConnection();
            if (resource != null) {
                subject = "handfast.resource=" + resource;
                client.checkResource(resource);
            }
            return null;
        } catch (HandfastException error) {
            return subject + " cannot be used: " + error.getMessage();
        }
    }
}
