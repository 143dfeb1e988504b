package handfast.managers;

import bitronix.tm.BitronixTransactionManager;
import bitronix.tm.TransactionManagerServices;
import bitronix.tm.resource.ehcache.EhCacheXAResourceProducer;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.transaction.Status;
import javax.transaction.Transaction;
import javax.transaction.xa.XAResource;

/** Bitronix, which knows only {@code javax.transaction}. It recovers through the first session of each name. */
final class Bitronix implements Manager {
    private final BitronixTransactionManager manager;

    Bitronix(Path log, Map<String, XAResource> resources) {
        TransactionManagerServices.getConfiguration().setServerId("shop").setDisableJmx(true)
            .setLogPart1Filename(log + "/1.tlog").setLogPart2Filename(log + "/2.tlog")
            .setBackgroundRecoveryIntervalSeconds(1).setWarnAboutZeroResourceTransaction(false);
        resources.forEach(this::register);
        manager = TransactionManagerServices.getTransactionManager();
    }

    @Override
    public void register(String name, XAResource session) {
        EhCacheXAResourceProducer.registerXAResource(name, session);
    }

    @Override
    public void begin(int timeoutSeconds) throws Exception {
        manager.setTransactionTimeout(timeoutSeconds);
        manager.begin();
    }

    @Override
    public void enlist(XAResource resource) throws Exception {
        manager.getTransaction().enlistResource(resource);
    }

    @Override
    public void delist(XAResource resource, int flag) throws Exception {
        manager.getTransaction().delistResource(resource, flag);
    }

    @Override
    public void suspended(Callable<?> work) throws Exception {
        Transaction outer = manager.suspend();
        work.call();
        manager.resume(outer);
    }

    @Override
    public boolean isActive() throws Exception {
        return manager.getStatus() == Status.STATUS_ACTIVE;
    }

    @Override
    public void commit() throws Exception {
        manager.commit();
    }

    @Override
    public void rollback() throws Exception {
        if (manager.getTransaction() != null) {
            manager.rollback();
        }
    }
}
