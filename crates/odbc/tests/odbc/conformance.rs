//! The suite that every driver must pass, and checks of open markers.

use std::time::Duration;

use async_trait::async_trait;
use handfast_db::conformance::{self, Client, Written};
use handfast_db::script::Instance;
use handfast_db::{Database, WithinCaller, read_outcome};
use handfast_db_odbc::{Connection, Odbc};
use handfast_protocol::{
    GlobalId, MarkerState, Outcome, Resource, ResourceKind, ResourceRequest, ResourceResponse, Xid,
};
use handfast_test_odbc::{DataSource, POSTGRES_DIALECT};
use tokio::sync::Mutex;

use crate::world::{IDENTITY, call, connect, id, inspect, install, open, secrets};

struct Application {
    source: Mutex<DataSource>,
    resource: Resource,
    work: Mutex<Option<Connection>>,
}

impl Application {
    async fn connect(&self) -> Connection {
        connect(&*self.source.lock().await).await
    }
}

#[async_trait]
impl Client for Application {
    async fn reset(&self) {
        self.leave().await;
        self.connect().await.run("DELETE FROM handfast_outcome").await.unwrap();
    }

    async fn write(&self, id: GlobalId) -> Written {
        let mut connection = self.connect().await;
        connection.set_autocommit(false).await.unwrap();
        *self.work.lock().await = Some(connection);
        self.mark(id).await
    }

    async fn mark(&self, id: GlobalId) -> Written {
        let opening = Odbc.within_sql(&self.resource, id, 1, WithinCaller::Program(Instance::default())).opening;
        let result = self.work.lock().await.as_mut().unwrap().run_all(&opening).await;
        match result {
            Ok(()) => Written::Done,
            Err(error) if error.to_string().starts_with("ERROR 23") => {
                self.end(Outcome::RolledBack).await;
                Written::Conflict
            }
            Err(error) => panic!("{error}"),
        }
    }

    async fn fail(&self) {
        self.work.lock().await.as_mut().unwrap().run("SELECT a FROM no_such_table").await.unwrap_err();
    }

    async fn end(&self, outcome: Outcome) {
        let mut connection = self.work.lock().await.take().unwrap();
        if outcome == Outcome::Committed { connection.commit().await } else { connection.roll_back().await }.unwrap();
    }

    /// ODBC has no commit that does not wait.
    async fn write_unflushed(&self, id: GlobalId) {
        self.write(id).await;
        self.end(Outcome::Committed).await;
    }

    async fn leave(&self) {
        *self.work.lock().await = None;
    }

    async fn awaited(&self) {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    async fn prepare(&self, _: &Xid) {
        unreachable!("a last resource has no branches")
    }

    async fn prepare_open(&self, _: &Xid) -> bool {
        unreachable!("a last resource has no branches")
    }

    async fn prepare_and_leave(&self, _: &Xid) {
        unreachable!("a last resource has no branches")
    }

    async fn prepare_foreign(&self, _: &str) {
        unreachable!("a last resource has no branches")
    }

    async fn is_prepared(&self, _: &str) -> bool {
        unreachable!("a last resource has no branches")
    }

    async fn end_by_hand(&self, _: &Xid, _: Outcome) {
        unreachable!("a last resource has no branches")
    }

    async fn rows(&self) -> Vec<(GlobalId, Outcome)> {
        let rows = self.connect().await.texts("SELECT gtrid, outcome FROM handfast_outcome ORDER BY gtrid").await;
        let known = |key: &str| (0..100).map(id).find(|id| id.to_gtrid().to_string() == key).unwrap();
        rows.unwrap().iter().map(|row| (known(&row[0]), read_outcome(&row[1]).unwrap())).collect()
    }

    async fn restart(&self) {
        self.source.lock().await.restart();
    }
}

async fn conforms(source: DataSource, dialect: Option<&str>, sees_open: bool) {
    let resource = install(&source, dialect).await.unwrap().resource;
    assert_eq!(
        Odbc.within_sql(&resource, id(1), 1, WithinCaller::Program(Instance::default())).needs_closing,
        !sees_open
    );
    let left = connect(&source).await.column("SELECT gtrid FROM handfast_outcome").await.unwrap();
    assert_eq!(left, [""; 0], "the qualification deletes its rows");
    open_markers_delay_no_other(&source, &resource).await;
    let driver = Odbc.driver(&resource, &secrets(&source), 1);
    let application = Application { source: Mutex::new(source), resource: resource.clone(), work: Mutex::default() };
    // PostgreSQL's driver undoes only a statement that fails, as MariaDB does.
    for case in conformance::marker(IDENTITY, &resource.name, ResourceKind::MysqlMarker) {
        conformance::run(&case, driver.as_ref(), &application).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// P125 and P138. There are more open markers than probes.
async fn open_markers_delay_no_other(source: &DataSource, resource: &Resource) {
    let driver = Odbc.driver(resource, &secrets(source), 1);
    let (ids, mut connections): (Vec<_>, _) = ((50..62).map(id).collect(), Vec::new());
    for id in &ids {
        connections.push(open(source, resource, *id).await);
    }
    let mut expected = vec![MarkerState::Open; ids.len()];
    // P161: a session's first prepare finds an absent marker at once.
    let probed = vec![ids[0], id(62)];
    let found = call(&driver, ResourceRequest::Probe { ids: probed.clone(), probed }).await;
    assert_eq!(found, Ok(ResourceResponse::Inspected(vec![MarkerState::Open, MarkerState::Absent])));
    assert_eq!(inspect(&driver, &ids).await, expected);
    connections[5].commit().await.unwrap();
    expected[5] = MarkerState::Stored;
    assert_eq!(inspect(&driver, &ids).await, expected);
    let fenced = call(&driver, ResourceRequest::FenceAll { ids: vec![ids[5]] }).await;
    assert_eq!(fenced, Ok(ResourceResponse::FencedAll(vec![Outcome::Committed])));
    connections[11].roll_back().await.unwrap();
    let until = tokio::time::Instant::now() + Duration::from_secs(60);
    loop {
        let found = inspect(&driver, &ids).await;
        assert!(found[..11] == expected[..11] && tokio::time::Instant::now() < until, "{found:?}");
        if found[11] == MarkerState::Absent {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let cleared = call(&driver, ResourceRequest::ClearMarkers { from: ids[0], through: ids[11] }).await;
    assert_eq!(cleared, Ok(ResourceResponse::Done));
    for connection in &mut connections {
        connection.commit().await.unwrap();
    }
    let rows = connect(source).await.column("SELECT outcome FROM handfast_outcome").await.unwrap();
    assert_eq!(rows, ["committed"; 10], "a probe leaves no row, and disturbs no transaction");
}

#[tokio::test]
async fn virtuoso_conforms() {
    conforms(DataSource::virtuoso(), None, false).await;
}

#[tokio::test]
async fn postgres_conforms_although_no_query_sees_its_open_markers() {
    conforms(DataSource::postgres(), None, false).await;
}

#[tokio::test]
async fn postgres_conforms_with_a_dialect_file() {
    conforms(DataSource::postgres(), Some(POSTGRES_DIALECT), true).await;
}

#[tokio::test]
async fn mariadb_conforms() {
    conforms(DataSource::mariadb(&["--sql-mode=", "--transaction-isolation=SERIALIZABLE"]), None, true).await;
}
