package handfast.kills;

import handfast.Handfast;
import handfast.Message;
import handfast.Received;
import handfast.XaSession;
import handfast.managers.Ledger;
import handfast.managers.Manager;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;

/** Turns each order into a row and a shipment, under a transaction manager. Arguments: its kind, and a JDBC URL. */
public final class ManagedWorker {
    private static final int THREADS = 4;

    private ManagedWorker() { }

    public static void main(String[] arguments) throws Exception {
        Handfast hf = Handfast.connect();
        Manager manager = Manager.start(arguments[0], Files.createDirectories(Path.of("manager").toAbsolutePath()),
            Map.of("queues", hf.xaSession().getXAResource(), "ledger", new Ledger(arguments[1])));
        for (int thread = 0; thread < THREADS; thread++) {
            XaSession session = hf.xaSession();
            Ledger ledger = new Ledger(arguments[1]);
            manager.register("queues", session.getXAResource());
            manager.register("ledger", ledger);
            new Thread(() -> work(manager, session, ledger)).start();
        }
        System.out.println("working");
    }

    private static void work(Manager manager, XaSession session, Ledger ledger) {
        while (true) {
            try {
                manager.rollback();
                manager.begin(Manager.TIMEOUT_SECONDS);
                manager.enlist(session.getXAResource());
                Received order = session.receive("orders", Duration.ofSeconds(1));
                if (order != null) {
                    manager.enlist(ledger);
                    ledger.book(order.text());
                    session.send("shipments", Message.text(order.text()));
                    manager.commit();
                }
            } catch (Exception error) {
                System.out.println(error);
                LockSupport.parkNanos(100_000_000);
            }
        }
    }
}
