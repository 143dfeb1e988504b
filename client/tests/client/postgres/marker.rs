//! Tests of last-resource commits with a marker row (P11-P13, P21).

use handfast_client::{CommitOutcome, RollbackCause};
use handfast_temp_postgres::Options;
use handfast_wire::v1;
use handfast_wire::v1::transaction_outcome::Kind;
use tokio_postgres::NoTls;

use crate::postgres::world::{SCHEMA, World, given_back};
use crate::scripted::{Answer, decided, gtrid, outcome};

/// Steps `marker 2` to `7`, as the database and the coordinator see them.
#[tokio::test]
async fn marker_the_row_and_the_work_commit_together_after_go() {
    let mut world = World::marker().await;
    let tx = world.order(gtrid(1)).await;
    let World { peer, postgres, .. } = &mut world;
    let script = async {
        let commit = peer.expect_commit(gtrid(1), &[]).await;
        assert_eq!(postgres.psql("select count(*) from orders").unwrap(), "0", "nothing is decided before go");
        peer.answer(commit, Answer::Go(v1::Go::default())).await;
        let report = peer.expect_report(gtrid(1), true).await;
        assert_eq!(postgres.psql("select count(*) from orders").unwrap(), "1");
        peer.answer(report, outcome(Kind::Committed, "")).await;
    };
    let (_, end) = tokio::join!(script, tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1", "1|committed"));
    assert_eq!(world.backends(), "idle");

    // The next transaction works on the same connection, with statements that are prepared already.
    let tx = world.order(gtrid(2)).await;
    assert_eq!(world.backends(), "idle in transaction");
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(2)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1\n2", "1|committed\n2|committed"));
}

#[tokio::test]
async fn p11_p21_a_server_killed_in_commit_is_reported_as_uncertain_and_the_row_decides() {
    // No standby of that name exists: COMMIT is durable here and waits for ever.
    let extra = vec![("synchronous_standby_names".to_owned(), "nobody".to_owned())];
    let mut world = World::new("postgres-marker", Options { extra, ..Options::default() }).await;
    let tx = world.order(gtrid(1)).await;
    let commit = tokio::spawn(tx.commit());
    let id = world.peer.expect_commit(gtrid(1), &[]).await;
    world.peer.answer(id, Answer::Go(v1::Go::default())).await;
    world.wait_until("select count(*) = 1 from pg_stat_activity where wait_event = 'SyncRep'").await;
    world.postgres.kill();
    let report = world.peer.expect_report(gtrid(1), false).await;
    world.postgres.set_options(Options::default());
    world.postgres.restart().unwrap();
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1", "1|committed"));
    world.peer.answer(report, outcome(Kind::Committed, "")).await;
    let end = commit.await.unwrap();
    assert!(matches!(end, CommitOutcome::Committed), "what the coordinator says is what is told: {end:?}");

    // The pool notices that its connections are dead.
    let tx = world.order(gtrid(2)).await;
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(2)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
}

#[tokio::test]
async fn p12_a_commit_that_waits_for_a_fence_in_flight_is_uncertain_when_the_server_crashes() {
    let mut world = World::marker().await;
    let tx = world.order(gtrid(1)).await;
    let (other, driver) = tokio_postgres::connect(&world.postgres.url(), NoTls).await.unwrap();
    let driver = tokio::spawn(driver);
    other.batch_execute(&format!("begin; {}", world.fence(gtrid(1)))).await.unwrap();
    let commit = tokio::spawn(tx.commit());
    let id = world.peer.expect_commit(gtrid(1), &[]).await;
    world.peer.answer(id, Answer::Go(v1::Go::default())).await;
    world.wait_until("select count(*) > 0 from pg_locks where not granted").await;
    world.postgres.kill();
    let report = world.peer.expect_report(gtrid(1), false).await;
    world.peer.answer(report, outcome(Kind::RolledBack, "recovery rolled back the transaction")).await;
    let end = commit.await.unwrap();
    assert!(matches!(end, CommitOutcome::RolledBack { .. }), "{end:?}");
    assert!(driver.await.unwrap().is_err());
    world.postgres.restart().unwrap();
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("", ""));
}

/// The number of WAL bytes that are written and not flushed.
fn unflushed(world: &World) -> String {
    world.postgres.psql("select pg_current_wal_insert_lsn() - pg_current_wal_flush_lsn()").unwrap()
}

/// With these settings nothing but a commit flushes the WAL during the test.
fn lazy() -> Options {
    let extra = vec![("wal_writer_delay".to_owned(), "10s".to_owned())];
    Options { extra, ..Options::default() }
}

/// A deferred trigger runs inside of COMMIT. It must not be able to switch off the flush.
#[tokio::test]
async fn p13_the_deciding_commit_is_flushed_whatever_a_deferred_trigger_does() {
    let mut world = World::new("postgres-marker", lazy()).await;
    world
        .postgres
        .psql(
            "create function rush() returns trigger language plpgsql as \
             $$ begin set local synchronous_commit = off; return new; end $$; \
             create constraint trigger rush after insert on orders deferrable initially deferred \
             for each row execute function rush()",
        )
        .unwrap();
    for number in 1..=3 {
        let tx = world.order(gtrid(number)).await;
        let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(number)), tx.commit());
        assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
        assert_eq!(unflushed(&world), "0", "{number}");
    }
}

#[tokio::test]
async fn p13_the_deciding_commit_is_flushed_whatever_the_session_says() {
    let mut world = World::new("postgres-marker", lazy()).await;
    let mut tx = world.order(gtrid(1)).await;
    let ledger = tx.postgres("ledger").await.unwrap();
    ledger.execute("set synchronous_commit = off", &[]).await.unwrap();
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(1)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!(unflushed(&world), "0");
    // The settings of that session were changed, so the client closes the connection.
    world.wait_until("select count(*) = 0 from pg_stat_activity where application_name = 'handfast ledger'").await;
}

/// The database's owner chooses the standbys to wait for. The client leaves that choice alone.
#[tokio::test]
async fn p13_only_a_commit_that_would_not_be_flushed_is_changed() {
    let mut world = World::marker().await;
    world
        .postgres
        .psql(&format!(
            "create table said(id serial, value text); create function say() returns trigger language plpgsql as \
             $$ begin insert into said(value) values (current_setting('synchronous_commit')); return null; end $$; \
             create trigger say after insert on {SCHEMA}.handfast_outcome for each row execute function say()"
        ))
        .unwrap();
    for (number, value) in (1..).zip(["off", "local", "remote_write", "on", "remote_apply"]) {
        let mut tx = world.begin(gtrid(number)).await;
        let set = format!("set local synchronous_commit = {value}");
        tx.postgres("ledger").await.unwrap().execute(&set, &[]).await.unwrap();
        let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(number)), tx.commit());
        assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    }
    let said = world.postgres.psql("select value from said order by id").unwrap();
    assert_eq!(said, "on\nlocal\nremote_write\non\nremote_apply");
}

#[tokio::test]
async fn p21_a_dropped_transaction_rolls_the_database_back_also_in_the_midst_of_a_statement() {
    let mut world = World::marker().await;
    let tx = world.order(gtrid(1)).await;
    drop(tx);
    world.peer.expect_rollback(gtrid(1)).await;
    world.wait_until("select count(*) = 0 from pg_stat_activity where application_name = 'handfast ledger'").await;
    let mut tx = world.order(gtrid(2)).await;
    let ledger = tx.postgres("ledger").await.unwrap();
    ledger.query("select 1", &[]).await.unwrap();
    let mut slow = Box::pin(ledger.execute("select pg_sleep(3600)", &[]));
    let asleep = world.wait_until("select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'");
    tokio::select! {
        result = &mut slow => panic!("{result:?}"),
        () = asleep => {}
    }
    drop(slow);
    let (blame, end) = tokio::join!(world.peer.expect_rollback(gtrid(2)), tx.commit());
    assert!(matches!(end, CommitOutcome::RolledBack { why: RollbackCause::Cancelled { .. } }), "{end:?}");
    assert_eq!(blame.kind(), v1::blame::Kind::Outage);
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("", ""));
}

/// The driver can write a parameter only as a type that it knows. If it cannot write the marker row, it must not send COMMIT.
#[tokio::test]
async fn p6_rows_are_never_committed_without_their_marker_whatever_the_table_is_made_of() {
    for gtrid_type in ["octets", "text"] {
        let mut world = World::marker().await;
        let tables = format!(
            "create domain octets as bytea; drop table {SCHEMA}.handfast_outcome; \
             create table {SCHEMA}.handfast_outcome(gtrid {gtrid_type} primary key, outcome text not null)"
        );
        world.postgres.psql(&tables).unwrap();
        let tx = world.order(gtrid(1)).await;
        let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(1)), tx.commit());
        assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
        let markers = world.postgres.psql(&format!("select count(*) from {SCHEMA}.handfast_outcome")).unwrap();
        assert_eq!((world.rows().as_str(), markers.as_str()), ("1", "1"), "{gtrid_type}");
    }
}

#[tokio::test]
async fn p22_a_marker_table_that_is_gone_is_no_messages_fault() {
    let mut world = World::marker().await;
    let mut tx = world.order(gtrid(1)).await;
    world.postgres.psql(&format!("alter table {SCHEMA}.handfast_outcome rename to elsewhere")).unwrap();
    // The client would check a database that was silent for a while before it asks the coordinator.
    tx.postgres("ledger").await.unwrap().query("select 1", &[]).await.unwrap();
    let (blame, end) = tokio::join!(given_back(&mut world.peer, gtrid(1)), tx.commit());
    assert_eq!(blame.kind(), v1::blame::Kind::Outage);
    let CommitOutcome::RolledBack { why } = end else { panic!("{end:?}") };
    assert!(matches!(&why, RollbackCause::Database { .. }) && why.is_retryable(), "{why:?}");
    assert_eq!(world.rows(), "");
}

#[tokio::test]
async fn the_work_is_as_isolated_as_the_database_says() {
    let extra = vec![("default_transaction_isolation".to_owned(), "serializable".to_owned())];
    let mut world = World::new("postgres-marker", Options { extra, ..Options::default() }).await;
    let mut tx = world.order(gtrid(1)).await;
    let ledger = tx.postgres("ledger").await.unwrap();
    let isolation = ledger.query_one("select current_setting('transaction_isolation')", &[]).await.unwrap();
    assert_eq!(isolation.get::<_, &str>(0), "serializable");
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(1)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");

    // A fence is found even if it came after the transaction's snapshot (P12).
    let tx = world.order(gtrid(2)).await;
    world.postgres.psql(&world.fence(gtrid(2))).unwrap();
    let script = async {
        let commit = world.peer.expect_commit(gtrid(2), &[]).await;
        world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
        world.peer.expect_report(gtrid(2), false).await;
    };
    let ((), end) = tokio::join!(script, tx.commit());
    assert!(matches!(end, CommitOutcome::RolledBack { why: RollbackCause::Fenced { .. } }), "{end:?}");
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1", "1|committed\n2|rolled_back"));
}

/// With this setting a backslash in a string escapes the next character.
#[tokio::test]
async fn the_row_is_that_of_the_transaction_whatever_a_backslash_means() {
    let extra = vec![("standard_conforming_strings".to_owned(), "off".to_owned())];
    let mut world = World::new("postgres-marker", Options { extra, ..Options::default() }).await;
    for number in 1..=2 {
        let tx = world.order(gtrid(number)).await;
        let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(number)), tx.commit());
        assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    }
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1\n2", "1|committed\n2|committed"));
}

/// A constraint that a trigger defers again is checked by COMMIT itself. If COMMIT fails, only the marker row tells for certain
/// how the transaction ended.
#[tokio::test]
async fn p11_an_error_at_the_commit_itself_is_reported_as_uncertain() {
    let mut world = World::marker().await;
    world.postgres.psql(
        "create function defer_anew() returns trigger language plpgsql as $$ begin \
           set constraints all deferred; insert into orders(id, item, parent) values (70, 'milk', 77); return null; end $$; \
         create table lines(id integer); \
         create constraint trigger again after insert on lines deferrable initially deferred \
           for each row execute function defer_anew()"
    ).unwrap();
    let mut tx = world.order(gtrid(1)).await;
    tx.postgres("ledger").await.unwrap().execute("insert into lines values (1)", &[]).await.unwrap();
    let script = async {
        let commit = world.peer.expect_commit(gtrid(1), &[]).await;
        world.peer.answer(commit, Answer::Go(v1::Go::default())).await;
        let report = world.peer.expect_report(gtrid(1), false).await;
        world.peer.answer(report, outcome(Kind::RolledBack, "it ended")).await;
    };
    let ((), end) = tokio::join!(script, tx.commit());
    assert!(matches!(&end, CommitOutcome::RolledBack { why } if why.to_string().contains("23503")), "{end:?}");
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("", ""));
}

/// The first transaction fails and may be repeated. The next one sends the statement in full.
#[tokio::test]
async fn a_marker_statement_that_is_gone_is_sent_in_full() {
    let mut world = World::marker().await;
    let tx = world.forgetful_order(gtrid(1)).await;
    let (blame, end) = tokio::join!(given_back(&mut world.peer, gtrid(1)), tx.commit());
    assert_eq!(blame.kind(), v1::blame::Kind::Outage);
    assert!(matches!(&end, CommitOutcome::RolledBack { why } if why.is_retryable()), "{end:?}");

    let tx = world.forgetful_order(gtrid(2)).await;
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(2)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!(world.rows(), "2");
}

#[tokio::test]
async fn statements_that_are_deallocated_are_prepared_anew() {
    let mut world = World::marker().await;
    let tx = world.order(gtrid(1)).await;
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(1)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");

    let mut tx = world.order(gtrid(2)).await;
    tx.postgres("ledger").await.unwrap().execute("deallocate all", &[]).await.unwrap();
    let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(2)), tx.commit());
    assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    assert_eq!(world.rows(), "1\n2");
}

/// The role has no right to the marker table, and must not last into the next transaction on the same connection.
#[tokio::test]
async fn a_role_that_a_statement_has_taken_on_ends_before_the_marker_row() {
    let mut world = World::marker().await;
    world.postgres.psql("create role tenant; grant insert on orders to tenant").unwrap();
    for (number, taking) in [(1, "select set_config('role', 'tenant', false)"), (2, "set local role tenant")] {
        let mut tx = world.begin(gtrid(number)).await;
        let ledger = tx.postgres("ledger").await.unwrap();
        let before = ledger.query_one("select current_user::text", &[]).await.unwrap();
        assert_eq!(before.get::<_, &str>(0), "handfast");
        ledger.execute(taking, &[]).await.unwrap();
        let id = i32::try_from(number).unwrap();
        ledger.execute("insert into orders(id, item) values ($1, 'tea')", &[&id]).await.unwrap();
        let (_, end) = tokio::join!(decided(&mut world.peer, gtrid(number)), tx.commit());
        assert!(matches!(end, CommitOutcome::Committed), "{end:?}");
    }
    assert_eq!((world.rows().as_str(), world.markers().as_str()), ("1\n2", "1|committed\n2|committed"));
}
