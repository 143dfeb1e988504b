package handfast.managers;

import com.arjuna.ats.arjuna.common.CoordinatorEnvironmentBean;
import com.arjuna.ats.arjuna.common.CoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.RecoveryEnvironmentBean;
import com.arjuna.ats.arjuna.recovery.RecoveryManager;
import com.arjuna.ats.internal.arjuna.utils.UuidProcessId;
import com.arjuna.ats.internal.jta.recovery.arjunacore.XARecoveryModule;
import com.arjuna.ats.jta.common.JTAEnvironmentBean;
import com.arjuna.ats.jta.recovery.XAResourceRecoveryHelper;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import com.atomikos.datasource.xa.XATransactionalResource;
import com.atomikos.icatch.config.Configuration;
import com.atomikos.icatch.jta.UserTransactionManager;
import jakarta.transaction.Status;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.transaction.xa.XAResource;

/** Narayana or Atomikos. */
record JakartaManager(TransactionManager manager) implements Manager {
    static Manager narayana(Path log, Map<String, XAResource> resources) throws Exception {
        for (String store : Arrays.asList(null, "communicationStore", "stateStore")) {
            BeanPopulator.getNamedInstance(ObjectStoreEnvironmentBean.class, store).setObjectStoreDir(log.toString());
        }
        CoreEnvironmentBean core = BeanPopulator.getDefaultInstance(CoreEnvironmentBean.class);
        core.setNodeIdentifier("shop");
        core.setProcessImplementation(new UuidProcessId());
        BeanPopulator.getDefaultInstance(CoordinatorEnvironmentBean.class).setTransactionStatusManagerEnable(false);
        RecoveryEnvironmentBean recovery = BeanPopulator.getDefaultInstance(RecoveryEnvironmentBean.class);
        recovery.setPeriodicRecoveryPeriod(1);
        recovery.setRecoveryBackoffPeriod(1);
        recovery.setRecoveryListener(false);
        recovery.setRecoveryModuleClassNames(List.of(
            "com.arjuna.ats.internal.arjuna.recovery.AtomicActionRecoveryModule", XARecoveryModule.class.getName()));
        JTAEnvironmentBean jta = BeanPopulator.getDefaultInstance(JTAEnvironmentBean.class);
        jta.setXaRecoveryNodes(List.of("shop"));
        jta.setOrphanSafetyInterval(TIMEOUT_SECONDS * 1_000);
        jta.setXaResourceOrphanFilterClassNames(Stream.of("TransactionLog", "NodeName", "ActionStatusService")
            .map(kind -> XARecoveryModule.class.getPackageName() + ".JTA" + kind + "XAResourceOrphanFilter").toList());
        RecoveryManager.manager();
        XARecoveryModule.getRegisteredXARecoveryModule().addXAResourceRecoveryHelper(new XAResourceRecoveryHelper() {
            @Override
            public boolean initialise(String parameter) {
                return true;
            }

            @Override
            public XAResource[] getXAResources() {
                return resources.values().toArray(new XAResource[0]);
            }
        });
        return new JakartaManager(com.arjuna.ats.jta.TransactionManager.transactionManager());
    }

    static Manager atomikos(Path log, Map<String, XAResource> resources) throws Exception {
        Map.of("log_base_dir", log, "tm_unique_name", "shop", "recovery_delay", 1_000, "oltp_retry_interval", 500,
            "max_timeout", Long.getLong("atomikos.max", TIMEOUT_SECONDS * 1_000), "registered", true)
            .forEach((name, value) -> System.setProperty("com.atomikos.icatch." + name, value.toString()));
        resources.forEach((name, resource) -> Configuration.addResource(new XATransactionalResource(name) {
            @Override
            protected XAResource refreshXAConnection() {
                return resource;
            }

            /** To pgJDBC each connection is another resource manager. */
            @Override
            public boolean usesXAResource(XAResource other) {
                return resource instanceof Ledger ? other instanceof Ledger : super.usesXAResource(other);
            }
        }));
        UserTransactionManager manager = new UserTransactionManager();
        manager.init();
        return new JakartaManager(manager);
    }

    @Override
    public void begin(int timeoutSeconds) throws Exception {
        manager.setTransactionTimeout(timeoutSeconds);
        manager.begin();
    }

    @Override
    public void enlist(XAResource resource) throws Exception {
        if (!manager.getTransaction().enlistResource(resource)) {
            throw new IllegalStateException(resource + " was not enlisted");
        }
    }

    @Override
    public void delist(XAResource resource, int flag) throws Exception {
        if (!manager.getTransaction().delistResource(resource, flag)) {
            throw new IllegalStateException(resource + " was not delisted");
        }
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
