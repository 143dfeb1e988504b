package handfast.acceptance;

import handfast.Handfast;
import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.ConnectionFactory;

/** A Handfast server with its default settings. Sessions prefetch, as those of Artemis do, unless -Dprefetch=0. */
record HandfastBroker(Handfast client, String url) implements Broker {
    @Override
    public ConnectionFactory factory() {
        HandfastXAConnectionFactory factory = new HandfastXAConnectionFactory(url);
        factory.setPrefetch(Integer.getInteger("prefetch", 1));
        return factory;
    }

    @Override
    public void createQueue(String name) {
        client.createQueue(name);
    }

    @Override
    public void deleteQueue(String name) {
        client.deleteQueue(name, true);
    }
}
