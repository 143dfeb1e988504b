package handfast.jms;

import jakarta.resource.ResourceException;
import jakarta.resource.spi.ActivationSpec;
import jakarta.resource.spi.BootstrapContext;
import jakarta.resource.spi.ResourceAdapter;
import jakarta.resource.spi.endpoint.MessageEndpointFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.transaction.xa.XAResource;

/** The inbound resource adapter, which delivers to the message-driven beans of an application server. */
public final class HandfastResourceAdapter implements ResourceAdapter {
    private final Map<MessageEndpointFactory, List<EndpointWorker>> active = new ConcurrentHashMap<>();

    @Override
    public void start(BootstrapContext context) {
        // The workers have their own threads: a few beans would occupy the work manager's whole pool for ever.
    }

    @Override
    public void stop() {
        active.keySet().forEach(endpoints -> endpointDeactivation(endpoints, null));
    }

    @Override
    public void endpointActivation(MessageEndpointFactory endpoints, ActivationSpec given) throws ResourceException {
        HandfastActivationSpec spec = (HandfastActivationSpec) given;
        spec.validate();
        List<EndpointWorker> workers = new ArrayList<>();
        while (workers.size() < spec.workers()) {
            workers.add(new EndpointWorker(endpoints, spec, workers.isEmpty()));
        }
        workers.get(0).openEarly();
        active.put(endpoints, workers);
        workers.forEach(EndpointWorker::start);
    }

    /** Waits for the running deliveries. */
    @Override
    public void endpointDeactivation(MessageEndpointFactory endpoints, ActivationSpec spec) {
        List<EndpointWorker> workers = active.remove(endpoints);
        if (workers != null) {
            workers.forEach(EndpointWorker::stop);
            workers.forEach(EndpointWorker::awaitEnd);
        }
    }

    /** Returns none. The application server recovers through its outbound connections of the same user. */
    @Override
    public XAResource[] getXAResources(ActivationSpec[] specs) {
        return new XAResource[0];
    }

    /** Jakarta Connectors requires an adapter to declare this method and {@link #hashCode}. */
    @Override
    public boolean equals(Object other) {
        return this == other;
    }

    @Override
    public int hashCode() {
        return System.identityHashCode(this);
    }
}
