package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.Proxy;
import java.net.Socket;
import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Types;
import java.time.Duration;

/** Executes the lines of the table in clients/conformance/workers, for one call of a listener or a bean. */
public interface TestHandler {
    /** Returns the connection of the call's transaction. */
    Connection connection() throws SQLException;

    void runWrapped(String sql);

    void send(String queue, String body);

    boolean isCancelled();

    boolean isStopping();

    static String jdbcUrl(String url) {
        URI uri = URI.create(url);
        String place = "://127.0.0.1:" + uri.getPort() + uri.getPath() + "?user=" + uri.getUserInfo();
        return switch (uri.getScheme()) {
            case "sqlite" -> "jdbc:sqlite:" + uri.getPath() + "?transaction_mode=IMMEDIATE&busy_timeout=60000";
            case "mysql" -> "jdbc:mariadb" + place + "&sslMode=disable";
            default -> "jdbc:postgresql" + place;
        };
    }

    default void handle(String body) throws IOException, SQLException {
        try (Socket control = new Socket("127.0.0.1", Integer.parseInt(System.getenv("WORKER_CONTROL")))) {
            var lines = new BufferedReader(new InputStreamReader(control.getInputStream(), UTF_8));
            var answers = new PrintStream(control.getOutputStream(), true, UTF_8);
            answers.println(body);
            for (String line = lines.readLine(); !line.equals("return"); line = lines.readLine()) {
                String[] words = line.split(" ", 2);
                answers.println(switch (line) {
                    case "cancelled" -> isCancelled() ? "yes" : "no";
                    case "stopping" -> isStopping() ? "yes" : "no";
                    default -> execute(words[0], words[words.length - 1]);
                });
            }
        }
    }

    private String execute(String command, String argument) throws IOException, SQLException {
        String[] words = argument.split(" ", 2);
        switch (command) {
            case "sql" -> run(connection(), argument);
            case "wrapped" -> runWrapped(argument);
            case "try-sql" -> {
                try {
                    run(connection(), argument);
                } catch (SQLException caught) {
                    // The handler goes on.
                }
            }
            case "bad-value" -> {
                try (var insert = connection().prepareStatement("insert into stock (amount) values (?)")) {
                    insert.setObject(1, "many", Types.INTEGER);
                    insert.execute();
                }
            }
            case "outside" -> {
                try (Connection other = DriverManager.getConnection(jdbcUrl(words[0]))) {
                    run(other, words[1]);
                }
            }
            case "send" -> send(words[0], words[1]);
            case "try-send" -> {
                try {
                    send(words[0], words[1]);
                } catch (RuntimeException caught) {
                    // The handler goes on.
                }
            }
            case "try-db-commit" -> {
                try {
                    connection().commit();
                } catch (SQLException caught) {
                    // The handler goes on.
                }
            }
            case "call" -> URI.create("http://127.0.0.1:" + argument).toURL().openConnection(Proxy.NO_PROXY).connect();
            case "reject" -> throw new RejectException(argument);
            case "retry" -> throw new RetryAfterException(Duration.ofMillis(Long.parseLong(argument)));
            default -> throw new IllegalStateException(argument);
        }
        return "ok";
    }

    static void run(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }
}
