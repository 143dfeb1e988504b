//! Shared fixtures: a coordinator, a resource and an application.

use std::time::Duration;

use async_trait::async_trait;
use handfast_db::conformance::{Client, Written};
use handfast_db::{Database, Installed, Registration, Secrets};
use handfast_db_mysql::Mysql;
use handfast_protocol::{
    CoordinatorId, GlobalId, Identity, Incarnation, Outcome, Resource, ResourceKind, ResourceName, Xid, marker,
};
use handfast_temp_mariadb::MariadbServer;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};
use tokio::sync::Mutex;
use uuid::Uuid;

pub const IDENTITY: Identity =
    Identity { coordinator: CoordinatorId(Uuid::from_u128(0xc0)), incarnation: Incarnation(0xabc), epoch: 5 };

pub fn secrets() -> Secrets {
    Secrets::given([])
}

/// Adds the address as `ledger`.
pub async fn add(address: &str) -> Resource {
    let name = ResourceName::new("ledger").unwrap();
    let kind = ResourceKind::MysqlMarker;
    let registration = Registration { kind, name, address, passwords_bound: true, identity: IDENTITY };
    let Installed { resource, .. } = Mysql.install(registration, &secrets()).await.unwrap();
    resource
}

pub struct MysqlClient {
    address: String,
    work: Mutex<Conn>,
    look: Mutex<Conn>,
    pub server: Mutex<MariadbServer>,
}

impl MysqlClient {
    pub async fn new(server: MariadbServer) -> MysqlClient {
        let address = server.url();
        let (work, look) = (Mutex::new(connect(&address).await), Mutex::new(connect(&address).await));
        MysqlClient { address, work, look, server: Mutex::new(server) }
    }

    pub async fn run(&self, sql: &str) {
        self.work.lock().await.query_drop(sql).await.unwrap();
    }
}

/// With the settings that most applications have, whatever the server's are.
async fn connect(address: &str) -> Conn {
    let mut conn = Conn::from_url(format!("{address}?prefer_socket=false")).await.unwrap();
    let settings = "SET autocommit = 1, completion_type = 0; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
    conn.query_drop(settings).await.unwrap();
    conn
}

#[async_trait]
impl Client for MysqlClient {
    async fn reset(&self) {
        self.run("ROLLBACK; DELETE FROM handfast_outcome").await;
    }

    async fn write(&self, id: GlobalId) -> Written {
        self.run("ROLLBACK; START TRANSACTION").await;
        self.mark(id).await
    }

    async fn mark(&self, id: GlobalId) -> Written {
        let insert =
            format!("INSERT INTO handfast_outcome (gtrid, outcome) VALUES (X'{}', 'committed')", id.to_gtrid());
        let inserted = self.work.lock().await.query_drop(insert).await;
        match inserted {
            Ok(()) => Written::Done,
            Err(Error::Server(db_error)) if db_error.code == 1062 => {
                self.run("ROLLBACK").await;
                Written::Conflict
            }
            Err(error) => panic!("{error}"),
        }
    }

    async fn fail(&self) {
        let failed = self
            .work
            .lock()
            .await
            .query_drop("INSERT INTO handfast_resource (one_row, resource_id) VALUES (1, '')")
            .await;
        assert!(matches!(failed, Err(Error::Server(db_error)) if db_error.code == 1062));
    }

    async fn end(&self, outcome: Outcome) {
        match outcome {
            Outcome::Committed => self.run("COMMIT").await,
            Outcome::RolledBack => self.run("ROLLBACK").await,
        }
    }

    /// No session can call the flush off: the server has to.
    async fn write_unflushed(&self, id: GlobalId) {
        self.run("SET GLOBAL innodb_flush_log_at_trx_commit = 0").await;
        assert_eq!(self.write(id).await, Written::Done);
        self.run("COMMIT; SET GLOBAL innodb_flush_log_at_trx_commit = 1").await;
    }

    async fn leave(&self) {
        *self.work.lock().await = connect(&self.address).await;
    }

    async fn awaited(&self) {
        let waiting = "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'";
        while self.look.lock().await.query_first::<u64, _>(waiting).await.unwrap() == Some(0) {
            // The server refreshes this list only if it has not been read for 100 ms.
            tokio::time::sleep(Duration::from_millis(150)).await;
        }
    }

    async fn prepare(&self, _: &Xid) {
        unreachable!("a last resource prepares nothing");
    }

    async fn prepare_open(&self, _: &Xid) -> bool {
        unreachable!("a last resource prepares nothing");
    }

    async fn prepare_and_leave(&self, _: &Xid) {
        unreachable!("a last resource prepares nothing");
    }

    async fn prepare_foreign(&self, _: &str) {
        unreachable!("a last resource prepares nothing");
    }

    async fn is_prepared(&self, _: &str) -> bool {
        false
    }

    async fn end_by_hand(&self, _: &Xid, _: Outcome) {
        unreachable!("a last resource prepares nothing");
    }

    async fn rows(&self) -> Vec<(GlobalId, Outcome)> {
        let select = "SELECT gtrid, outcome FROM handfast_outcome ORDER BY gtrid";
        let rows: Vec<(Vec<u8>, String)> = self.look.lock().await.query(select).await.unwrap();
        let read = |(gtrid, outcome): (Vec<u8>, String)| {
            let outcome = match outcome.as_str() {
                marker::COMMITTED => Outcome::Committed,
                marker::ROLLED_BACK => Outcome::RolledBack,
                other => panic!("{other}"),
            };
            (GlobalId::from_bytes(&gtrid).unwrap(), outcome)
        };
        rows.into_iter().map(read).collect()
    }

    async fn restart(&self) {
        self.server.lock().await.restart().unwrap();
        *self.work.lock().await = connect(&self.address).await;
        *self.look.lock().await = connect(&self.address).await;
    }
}
