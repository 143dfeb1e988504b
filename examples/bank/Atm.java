import handfast.Handfast;
import handfast.Message;
import handfast.PrivateKey;
import handfast.PublicKey;
import handfast.Transaction;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/**
 * An ATM: {@code java Atm NAME FILE} pays out the withdrawals in the file, one on each line and with rising ids.
 * The cash leaves its database in the same transaction in which the message leaves for the bank.
 */
public final class Atm {
    private record Withdrawal(long id, String account, long cents) {
        static Withdrawal parse(String line) {
            String[] fields = line.split(",");
            if (!fields[1].matches("[\\w-]+")) {
                throw new IllegalArgumentException("not an account number");
            }
            return new Withdrawal(Long.parseLong(fields[0]), fields[1], Long.parseLong(fields[2]));
        }

        String toJson() {
            return "{\"id\": " + id + ", \"account\": \"" + account + "\", \"cents\": " + cents + "}";
        }
    }

    public static void main(String[] args) throws IOException, SQLException {
        String name = args[0];
        PrivateKey own = PrivateKey.read(Path.of(name + ".key"));
        PublicKey region = PublicKey.read(Path.of("region-inbox.pub"));

        try (Handfast hf = Handfast.connect();
                Connection connection = DriverManager.getConnection("jdbc:sqlite:" + name + ".db?busy_timeout=60000");
                BufferedReader input = Files.newBufferedReader(Path.of(args[1]))) {
            // After a crash, the database alone says what has been paid out and sent.
            long done = lastPayout(connection);
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                Withdrawal withdrawal = Withdrawal.parse(line);
                if (withdrawal.id() <= done) {
                    continue;
                }
                try (Transaction tx = hf.begin()) {
                    tx.send("withdrawals@region", Message.text(withdrawal.toJson()).sign(own).encryptTo(region));
                    payOut(tx.join("cash", connection), withdrawal);
                    tx.commit();
                }
            }
        }
    }

    private static long lastPayout(Connection db) throws SQLException {
        try (Statement select = db.createStatement();
                ResultSet row = select.executeQuery("select last_payout from cash")) {
            row.next();
            return row.getLong(1);
        }
    }

    private static void payOut(Connection db, Withdrawal withdrawal) throws SQLException {
        try (PreparedStatement debit = db.prepareStatement("update cash set cents = cents - ?, last_payout = ?")) {
            debit.setLong(1, withdrawal.cents());
            debit.setLong(2, withdrawal.id());
            debit.executeUpdate();
        }
    }
}
