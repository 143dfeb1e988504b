//! PostgreSQL's synchronous standby is down (P124).

use std::time::Duration;

use handfast_client::Handfast;
use handfast_temp_postgres::{Options, PostgresServer};

use super::postgres::{MODES, with_ledger};
use super::with_queues;
use crate::harness::postgres::{connect, set_standby};
use crate::harness::until;

const WAITING: &str = "from pg_stat_activity where wait_event = 'SyncRep'";

/// Books an order on the application's own connection, whose warnings the client cannot see.
async fn book(server: String, database: String) -> bool {
    let handfast = Handfast::connect(&server).await.unwrap();
    let client = connect(&database).await.unwrap();
    let (mut tx, _) = handfast.begin_receive("orders", Duration::from_secs(30)).await.unwrap().unwrap();
    let _lent = tx.enlist_postgres("ledger", client).await.unwrap();
    tx.postgres("ledger").await.unwrap().execute("insert into booking values (1)", &[]).await.unwrap();
    tx.commit_phase_one().await.is_ok()
}

#[test]
fn no_message_is_consumed_before_the_standby_has_its_row() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for mode in MODES {
        let (mut server, database) = with_ledger(mode, "create table booking (id int)");
        let cancel = || database.psql(&format!("select pg_cancel_backend(pid) {WAITING}")).unwrap();
        server.run(&["send", "orders", "1"]).ok();
        server.kill();
        set_standby(&database, "nobody");
        server.start_again();
        until("the server attaches", || {
            cancel();
            server.run_line("resource list --output json").json()[0]["attached"] == true
        });

        let booking = runtime.spawn(book(server.url(), database.url()));
        until("the server has asked in vain", || {
            cancel();
            let asked = database.psql("select max(asked) > 1 from handfast_outcome where outcome = 'committed'");
            booking.is_finished() || asked.unwrap() == "t"
        });
        assert_eq!(server.queue("orders")["messages"], 1, "{mode:?}");

        // A delegated transaction has waited. An unverified prepare was rolled back, and is repeated.
        set_standby(&database, "");
        assert_eq!(runtime.block_on(booking).unwrap(), mode.is_empty());
        assert!(mode.is_empty() || runtime.block_on(book(server.url(), database.url())));
        until("the order is booked", || database.psql("select count(*) from booking").unwrap() == "1");
        until("the order is consumed", || server.queue("orders")["messages"] == 0);
    }
}

#[test]
fn a_missing_standby_is_named_although_the_waiting_commit_is_hidden() {
    let (server, database) = (with_queues("2"), PostgresServer::start(Options::default()).unwrap());
    database.psql("create table booking (id int); create role app login; alter schema public owner to app").unwrap();
    let unprivileged = database.url().replace("handfast@", "app@");
    server.run(&["resource", "add", "ledger", "--postgres", &unprivileged]).done();
    server.run(&["send", "orders", "1"]).ok();
    set_standby(&database, "nobody");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(book(server.url(), database.url()));
    for command in ["status", "resource list", "resource test ledger", "transaction list --in-doubt"] {
        until(command, || server.run_line(command).text().contains("synchronous_standby_names is 'nobody'"));
    }
    set_standby(&database, "");
    until("the order is consumed", || server.queue("orders")["messages"] == 0);
    until("all is well", || server.run_line("resource list --output json").json()[0]["problem"] == "");
    assert_eq!(database.psql("select count(*) from booking").unwrap(), "1");
}
