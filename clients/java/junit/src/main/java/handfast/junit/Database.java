package handfast.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A test's database as JDBC names it, and the same in the server's terms. User and password may be null. */
record Database(String resource, String jdbcUrl, String user, String password) {
    private static final String SQLITE = "jdbc:sqlite:";
    /** A schema with the name of the test's user, which may be "handfast", would get the test's own tables. */
    private static final String SCHEMA = "handfast_fixture";

    Database {
        if (!resource.matches("\\w[\\w.-]*")) {
            throw new IllegalArgumentException("'" + resource + "' is not the name of a resource");
        }
        if (!jdbcUrl.matches("jdbc:((postgresql|mariadb|mysql)://.+|sqlite:(?!.*(:memory:|mode=memory)).+)")) {
            throw new IllegalArgumentException("the test server cannot use " + jdbcUrl.split("[?;@]", 2)[0]
                + "; test with PostgreSQL, MariaDB, MySQL or a SQLite file");
        }
        user = user == null ? parameter(jdbcUrl, "user") : user;
        password = password == null ? parameter(jdbcUrl, "password") : password;
    }

    private static String parameter(String url, String name) {
        Matcher found = Pattern.compile("[?&]" + name + "=([^&]*)").matcher(url);
        return found.find() ? URLDecoder.decode(found.group(1), UTF_8) : null;
    }

    private String engine() {
        return jdbcUrl.startsWith(SQLITE) ? "sqlite" : jdbcUrl.startsWith("jdbc:postgresql:") ? "postgres" : "mysql";
    }

    private boolean hasOwnSchema() {
        return "postgres".equals(engine());
    }

    /** Returns the table that registers this database in a file of definitions. */
    String definition() {
        return "[resources." + Texts.quoted(resource) + "]\nkind = \"" + engine() + "-marker\"\naddress = "
            + Texts.quoted(address("")) + (hasOwnSchema() ? "\nschema = " + Texts.quoted(SCHEMA) : "");
    }

    /** Returns the content of the secret file, or null without a password. */
    String secret() {
        boolean hasPassword = password != null && !password.isEmpty() && !jdbcUrl.startsWith(SQLITE);
        return hasPassword ? address(":" + escaped(password)) : null;
    }

    private String address(String afterUser) {
        String place = jdbcUrl.split("\\?", 2)[0];
        if (place.startsWith(SQLITE)) {
            return Path.of(place.replaceFirst(SQLITE + "(file:)?", "")).toAbsolutePath().toString();
        }
        URI uri = URI.create(place.substring("jdbc:".length()));
        return engine() + "://" + escaped(user == null ? System.getProperty("user.name") : user) + afterUser + "@"
            + uri.getRawAuthority() + uri.getRawPath();
    }

    private static String escaped(String text) {
        return URLEncoder.encode(text, UTF_8).replace("+", "%20");
    }

    /** Returns whether the test's setup has dropped Handfast's tables. */
    boolean lacksTables() throws SQLException {
        try (Connection connection = DriverManager.getConnection(jdbcUrl, user, password)) {
            try (Statement statement = connection.createStatement()) {
                String table = hasOwnSchema() ? SCHEMA + ".handfast_resource" : "handfast_resource";
                return !statement.executeQuery("select 1 from " + table).next();
            } catch (SQLException missing) {
                return true;
            }
        }
    }
}
