//! Tests the PostgreSQL drivers with a server that crashes, restarts, loses data, is replaced or refuses requests.

use handfast_db::{Database, ErrorClass, ReportedError};
use handfast_db_postgres::Postgres;
use handfast_drivers::conformance::{Client, Written};
use handfast_drivers::driver;
use handfast_protocol::{CallFailed, Outcome, Resource, ResourceKind, ResourceRequest, ResourceResponse};
use handfast_temp_postgres::Options;
use uuid::Uuid;

use crate::postgres_client::{PostgresClient, connect};
use crate::world::{ATTACH, add, drivers, fence, id, ledger, postgres, secrets, xid};

fn refusal(response: Result<ResourceResponse, CallFailed>) -> String {
    match response {
        Err(CallFailed::Refused { resource, cause }) if resource == ledger() => cause,
        other => panic!("{other:?}"),
    }
}

fn wrong(resource: &Resource, found: Option<Uuid>) -> Result<ResourceResponse, CallFailed> {
    Err(CallFailed::WrongResource { resource: ledger(), expected: resource.id, found })
}

/// A row can be visible and not durable (P12). The client commits without a flush; the fence that reads its row flushes it.
#[tokio::test]
async fn p12_a_fence_result_survives_a_restart() {
    let mut server = postgres(&[("wal_writer_delay", "10s")]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresMarker, &server.url()).await;
    let client = PostgresClient::of(&resource).await;
    client.run("SET synchronous_commit = off").await;
    assert_eq!(client.write(id(1)).await, Written::Done);
    client.end(Outcome::Committed).await;
    assert_eq!(drivers.call(&resource, fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::Committed)));
    server.restart().unwrap();
    // A new driver has no old connection.
    let drivers = crate::world::drivers();
    assert_eq!(drivers.call(&resource, fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::Committed)));
}

#[tokio::test]
async fn a_server_that_is_down_is_unreachable_and_works_again_when_it_is_back() {
    let mut server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    assert_eq!(drivers.call(&resource, ATTACH).await, Ok(ResourceResponse::Attached { slots: Some(64) }));
    PostgresClient::of(&resource).await.prepare(&xid(1)).await;
    server.kill();
    for _ in 0..3 {
        match drivers.call(&resource, ATTACH).await {
            Err(CallFailed::Unreachable { resource, .. }) => assert_eq!(resource, ledger()),
            other => panic!("{other:?}"),
        }
    }
    server.restart().unwrap();
    assert_eq!(drivers.call(&resource, ATTACH).await, Ok(ResourceResponse::Attached { slots: Some(64) }));
    assert_eq!(drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }).await, Ok(ResourceResponse::Done));
    let commit = || drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) });
    let done = Ok(ResourceResponse::Done);
    let at_once = tokio::join!(commit(), commit(), commit(), commit());
    assert_eq!(at_once, (done.clone(), done.clone(), done.clone(), done.clone()));
    server.restart().unwrap();
    // Four sessions are idle in the pool. If one is met before its loss was noticed, the others go with it.
    drop(commit().await);
    assert_eq!(commit().await, done, "P7: done once, for ever");
}

#[tokio::test]
async fn p3_another_or_an_empty_database_at_the_address_is_a_named_error() {
    let server = postgres(&[]);
    let drivers = drivers();
    let ours = add(&drivers, ResourceKind::PostgresMarker, &server.url()).await;
    server.psql("CREATE DATABASE other").unwrap();
    let address = server.url().trim_end_matches("postgres").to_owned() + "other";

    let moved = Resource { address: address.clone(), ..ours.clone() };
    for request in [ATTACH, fence(1)] {
        assert_eq!(drivers.call(&moved, request).await, wrong(&ours, None), "an empty one");
    }
    let other = add(&drivers, ResourceKind::PostgresMarker, &address).await;
    for request in [ATTACH, fence(1)] {
        assert_eq!(drivers.call(&moved, request).await, wrong(&ours, Some(other.id)));
    }
    let rows = PostgresClient::of(&other).await.rows().await;
    assert_eq!(rows, [], "nothing was fenced in the wrong database");
}

#[tokio::test]
async fn p3_a_database_that_is_exchanged_under_an_open_connection_is_noticed() {
    let server = postgres(&[]);
    let resource = add(&drivers(), ResourceKind::PostgresMarker, &server.url()).await;
    let driver = driver(&resource, &secrets(&[]));
    assert_eq!(driver.call(fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
    let other = Uuid::from_u128(7);
    server.psql(&format!("UPDATE handfast_resource SET resource_id = '{}'", other)).unwrap();
    for request in [fence(1), ATTACH] {
        assert_eq!(driver.call(request).await, wrong(&resource, Some(other)));
    }
    server.psql(&format!("UPDATE handfast_resource SET resource_id = '{}'", resource.id)).unwrap();
    assert_eq!(driver.call(fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
    server.psql("DROP TABLE handfast_outcome").unwrap();
    assert_eq!(driver.call(fence(1)).await, wrong(&resource, None));
}

#[tokio::test]
async fn adding_again_keeps_the_resource_id_and_the_rows() {
    let server = postgres(&[]);
    let drivers = drivers();
    let first = add(&drivers, ResourceKind::PostgresMarker, &server.url()).await;
    assert_eq!(drivers.call(&first, fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::RolledBack)));
    assert_eq!(add(&drivers, ResourceKind::PostgresMarker, &server.url()).await, first);
    assert_eq!(PostgresClient::of(&first).await.rows().await, [(id(1), Outcome::RolledBack)]);
}

/// A busy transaction is still in doubt (P12). The server gives up the wait before the call does, and fences nothing afterwards.
#[tokio::test]
async fn p12_a_fence_that_times_out_can_be_retried() {
    let server = postgres(&[]);
    let resource = add(&drivers(), ResourceKind::PostgresMarker, &server.url()).await;
    let driver = driver(&resource, &secrets(&[]));
    let client = PostgresClient::of(&resource).await;
    assert_eq!(client.write(id(1)).await, Written::Done);
    assert_eq!(driver.call(fence(1)).await, Err(CallFailed::TimedOut { resource: ledger() }));
    assert_eq!(server.psql("SELECT count(*) FROM pg_locks WHERE NOT granted").unwrap(), "0");
    client.end(Outcome::Committed).await;
    assert_eq!(driver.call(fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::Committed)));
}

/// A cancelled call must not return its session to the pool.
#[tokio::test]
async fn a_cancelled_call_closes_its_connection() {
    let server = postgres(&[]);
    let resource = add(&drivers(), ResourceKind::PostgresMarker, &server.url()).await;
    let driver = driver(&resource, &secrets(&[]));
    let client = PostgresClient::of(&resource).await;
    assert_eq!(client.write(id(1)).await, Written::Done);
    tokio::select! {
        response = driver.call(fence(1)) => panic!("{response:?}"),
        () = client.awaited() => {}
    }
    client.end(Outcome::Committed).await;
    let look = connect(&server.url()).await;
    let left = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'handfast'";
    while look.client.query_one(left, &[]).await.unwrap().get::<_, i64>(0) != 0 {}
    assert_eq!(driver.call(fence(1)).await, Ok(ResourceResponse::Fenced(Outcome::Committed)));
}

#[tokio::test]
async fn p9_a_server_that_prepares_nothing_is_not_attached() {
    let mut server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    server.set_options(Options { max_prepared_transactions: 0, extra: Vec::new() });
    server.restart().unwrap();
    let text = refusal(drivers.call(&resource, ATTACH).await);
    assert_eq!(
        text,
        "max_prepared_transactions is 0: PostgreSQL refuses PREPARE TRANSACTION; run ALTER SYSTEM SET \
         max_prepared_transactions = 64, restart it, or add the resource without --two-phase"
    );
}

/// A fence needs a primary that accepts writes (P12).
#[tokio::test]
async fn p12_a_read_only_database_is_refused_with_the_remedy() {
    let server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresMarker, &server.url()).await;
    server.psql("ALTER DATABASE postgres SET default_transaction_read_only = on").unwrap();
    let cause = "the server is a standby or the database is read-only; use the address of the primary".to_owned();
    assert_eq!(drivers.call(&resource, fence(1)).await, Err(CallFailed::NotWritable { resource: ledger(), cause }));
}

/// The client may have prepared it as another role than the one it connected with.
#[tokio::test]
async fn a_branch_of_another_role_is_ended_as_that_role_if_it_may_be_taken_on() {
    let server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    PostgresClient::of(&resource).await.prepare(&xid(1)).await;
    server.psql("CREATE ROLE app LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO app").unwrap();
    let address = server.url().replace("handfast@", "app@");
    let as_app = Resource { address, ..resource };
    let text = refusal(drivers.call(&as_app, ResourceRequest::Commit { xid: xid(1) }).await);
    assert_eq!(
        text,
        "permission denied to finish prepared transaction (SQLSTATE 42501); Must be superuser or the user that prepared \
         the transaction."
    );
    server.psql("GRANT handfast TO app").unwrap();
    assert_eq!(drivers.call(&as_app, ResourceRequest::Commit { xid: xid(1) }).await, Ok(ResourceResponse::Done));
    assert_eq!(server.psql("SELECT count(*) FROM handfast_outcome").unwrap(), "1");
}

/// Every commit waits for a standby of this name, and there is none.
fn without_its_standby() -> Options {
    Options { extra: vec![("synchronous_standby_names".to_owned(), "nobody".to_owned())], ..Options::default() }
}

#[tokio::test]
async fn p124_a_call_whose_wait_for_the_standby_is_cancelled_fails() {
    let mut server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    PostgresClient::of(&resource).await.prepare(&xid(1)).await;
    server.set_options(without_its_standby());
    server.restart().unwrap();
    let operator = connect(&server.url()).await;
    let commit = ResourceRequest::Commit { xid: xid(1) };
    // The second commit finds only the marker row.
    for request in [ResourceRequest::Prepare { xid: xid(1) }, commit.clone(), commit] {
        let cancel = async {
            let waiting = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
            while operator.client.execute(waiting, &[]).await.unwrap() == 0 {}
            std::future::pending().await
        };
        let response =
            tokio::select! { response = drivers.call(&resource, request) => response, never = cancel => never };
        assert!(response.unwrap_err().to_string().contains("standby was cancelled"));
    }
}

/// When the branch is done, the messages that its transaction sent are released. So it must not be called done too early (P7,
/// P10).
#[tokio::test]
async fn a_branch_that_no_standby_has_is_not_committed_also_when_the_server_forgot_who_waits() {
    let mut server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    PostgresClient::of(&resource).await.prepare(&xid(1)).await;
    server.set_options(without_its_standby());
    // First the branch's own commit waits. It is on this server's disk then, and the marker row is there.
    for _ in 0..2 {
        server.restart().unwrap();
        let look = connect(&server.url()).await;
        let waits = async {
            let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
            while look.client.query_one(waiting, &[]).await.unwrap().get::<_, i64>(0) == 0 {}
        };
        tokio::select! {
            response = drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }) => panic!("{response:?}"),
            () = waits => {}
        }
    }
    server.set_options(Options::default());
    server.restart().unwrap();
    assert_eq!(drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }).await, Ok(ResourceResponse::Done));
}

#[tokio::test]
#[ignore = "nightly: it waits for the longest that a call may take"]
async fn nightly_a_branch_that_no_standby_has_is_not_committed_however_long_that_takes() {
    let mut server = postgres(&[]);
    let drivers = drivers();
    let resource = add(&drivers, ResourceKind::PostgresTwoPhase, &server.url()).await;
    PostgresClient::of(&resource).await.prepare(&xid(1)).await;
    server.set_options(without_its_standby());
    server.restart().unwrap();
    let commit = drivers.call(&resource, ResourceRequest::Commit { xid: xid(1) }).await;
    assert_eq!(commit, Err(CallFailed::TimedOut { resource: ledger() }));
}

#[tokio::test]
async fn p151_a_refused_setting_and_invalid_sql_are_outages() {
    let server = postgres(&[]);
    server.psql("create role app login; create table t (a int, b text)").unwrap();
    let url = server.url().replace("handfast@", "app@");
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    for (sql, expected) in [
        ("set role handfast", ErrorClass::Schema),
        ("set session_replication_role = replica", ErrorClass::Schema),
        ("select a, count(*) from t", ErrorClass::Schema),
        ("select from t where rank() over () = 1", ErrorClass::Schema),
        ("select from t, t", ErrorClass::Schema),
        ("insert into t (a, a) values (1, 1)", ErrorClass::Schema),
        ("select a::uuid from t", ErrorClass::Schema),
        ("set timezone = 'permission denied to set'", ErrorClass::Value),
        ("do $$ begin raise insufficient_privilege; end $$", ErrorClass::Value),
    ] {
        let error = client.batch_execute(sql).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        // Some drivers omit the routine, and a message may be translated.
        for (routine, message) in [(error.routine().unwrap(), ""), ("", error.message())] {
            let reported =
                ReportedError { sqlstate: error.code().code(), routine, message, ..ReportedError::default() };
            assert_eq!(Postgres.classify(reported, None), Some(expected), "{sql}: {reported:?}");
        }
    }
}
