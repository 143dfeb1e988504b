package handfast.acceptance;

import handfast.Handfast;
import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.ConnectionFactory;

/** A Handfast server with its default settings. */
record HandfastBroker(Handfast client, String url) implements Broker {
    @Override
    public ConnectionFactory factory() {
        return new HandfastXAConnectionFactory(url);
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
