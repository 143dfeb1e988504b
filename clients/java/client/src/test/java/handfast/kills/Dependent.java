package handfast.kills;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import handfast.Handfast;
import handfast.HandfastException;
import handfast.Message;
import handfast.TestDatabase;
import handfast.Transaction;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.concurrent.Executors;

/** A service that books and ships an order within its caller's transaction. Arguments: a port, and a JDBC URL. */
public final class Dependent {
    private Dependent() { }

    public static void main(String[] arguments) throws IOException {
        Handfast hf = Handfast.connect();
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])), 0);
        server.setExecutor(Executors.newCachedThreadPool());
        server.createContext("/", exchange -> {
            exchange.sendResponseHeaders(book(hf, arguments[1], exchange), -1);
            exchange.close();
        });
        server.start();
        System.out.println("working");
    }

    private static int book(Handfast hf, String database, HttpExchange exchange) throws IOException {
        String order = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
        try (Connection connection = DriverManager.getConnection(database);
                Transaction tx = hf.joinTransaction(exchange.getRequestHeaders().getFirst("Handfast-Token"))) {
            TestDatabase.book(tx.join("ledger", connection), order);
            tx.send("shipments", Message.text(order));
            tx.finish();
            return 204;
        } catch (SQLException | HandfastException error) {
            System.out.println(error);
            return 503;
        }
    }
}
