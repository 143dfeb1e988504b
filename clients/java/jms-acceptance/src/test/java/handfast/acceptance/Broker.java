package handfast.acceptance;

import jakarta.jms.ConnectionFactory;

/** What the benchmark needs of a provider besides the standard interfaces. */
interface Broker {
    /** Returns a factory that is also an XAConnectionFactory. */
    ConnectionFactory factory();

    void createQueue(String name) throws Exception;

    void deleteQueue(String name) throws Exception;
}
