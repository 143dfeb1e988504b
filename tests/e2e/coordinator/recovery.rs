//! Recovery after a restore or a change of address, and rollbacks that another party causes.

use std::time::Duration;

use handfast_client::{Blame, CommitOutcome, Handfast, Message, RefusalCode};
use handfast_protocol::{Bqual, Gtrid, Xid};

use crate::coordinator::outcomes::ship;
use crate::coordinator::world::{World, attached};
use crate::harness::{Server, copy_of, handfast, handfast_coordinator, http_get, until};

/// Ships one order until the coordinator crashes at this point, and returns the transaction's id. The coordinator and
/// south have a `backup` from before.
async fn crashed_at(point: &str) -> (World, String) {
    let mut world = World::start();
    world.north.run(&["send", "orders", "one"]).ok();
    world.south.run(&["backup", "backup"]).ok();
    world.coordinator.run(&["backup", "backup"]).ok();
    world.coordinator.start_again_to_crash(point);
    until("all are attached", || attached(&world.coordinator));
    let tx = ship(&world.client().await).await;
    let id = tx.id().to_string();
    let commit = tokio::spawn(tx.commit());
    world.coordinator.wait_for_crash(point);
    commit.abort();
    (world, id)
}

/// Returns the notes of the adoption.
fn adopt(coordinator: &Server, name: &str) -> String {
    let advice = format!("resource adopt {name}");
    until("it waits for the operator", || coordinator.run_line("resource list --output json").text().contains(&advice));
    let adopted = coordinator.run(&["resource", "adopt", name]);
    adopted.done();
    adopted.stderr
}

fn commit_by_hand(world: &World, id: &str) {
    let coordinator = &world.coordinator;
    until("it is listed", || coordinator.transactions().to_string().contains("Decide yourself"));
    assert!(http_get(coordinator.address(), "/metrics").contains("handfast_transactions_in_doubt 1"));
    let page = http_get(coordinator.address(), &format!("/transaction?id={id}"));
    assert!(page.contains("cannot know the outcome") && page.contains("force-commit"), "{page}");
    assert!(coordinator.run(&["transaction", "resolve", id, "commit"]).stderr.contains("add --force"));
    coordinator.run(&["transaction", "resolve", id, "commit", "--force"]).done();
    until("it is over", || world.is_quiet());
    assert_eq!((world.north.bodies("orders").len(), world.south.bodies("shipments")), (0, vec!["one".to_owned()]));
    assert_eq!(world.north.run(&["transaction", "show", id, "--output", "json"]).json()["outcome"], "committed");
}

#[tokio::test(flavor = "multi_thread")]
async fn p115_a_restored_coordinator_leaves_unknown_branches_to_the_operator() {
    let (mut world, id) = crashed_at("applied/conclude").await;
    let restored = Server::start_on(handfast_coordinator, copy_of(&world.coordinator.path("backup")));
    let _original = std::mem::replace(&mut world.coordinator, restored);
    for name in ["north", "south"] {
        assert!(adopt(&world.coordinator, name).contains(&id), "{name}");
    }
    commit_by_hand(&world, &id);
}

#[tokio::test(flavor = "multi_thread")]
async fn p115_a_missing_marker_row_decides_nothing_in_a_copy() {
    let (mut world, id) = crashed_at("applied/delegate").await;
    // After a single restore, the log would be known to be complete, and the transaction would roll back (P165).
    let mut first = Server::start_on(handfast_coordinator, copy_of(&world.coordinator.data()));
    until("it is locked out", || first.run_line("resource list --output json").text().contains("adopt ledger"));
    first.kill();
    let restored = Server::start_on(handfast_coordinator, copy_of(&first.data()));
    let _original = std::mem::replace(&mut world.coordinator, restored);
    for name in ["north", "south", "ledger"] {
        adopt(&world.coordinator, name);
    }
    commit_by_hand(&world, &id);
}

#[tokio::test(flavor = "multi_thread")]
async fn p116_p118_a_queue_manager_that_is_restored_at_a_new_address_confirms_no_lost_commit() {
    let (mut world, id) = crashed_at("applied/conclude").await;
    world.south = Server::start_on(handfast, copy_of(&world.south.path("backup")));
    world.coordinator.start_again();
    let add = |server: &Server| world.coordinator.run(&["resource", "add", "south", "--service", &server.url()]);
    assert!(add(&world.north).stderr.contains("has unfinished transactions"));
    add(&world.south).done();
    until("it is reported", || world.coordinator.transactions().to_string().contains("south: heuristic hazard"));
    until("it is logged", || world.south.log().contains("a restore has lost its work"));
    until("it is forgotten", || world.coordinator.run(&["transaction", "resolve", &id, "forget"]).code == Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn p116_an_external_manager_can_tell_a_lost_commit_from_a_repeated_one() {
    let server = Server::start().with_queues(&["orders"]);
    let client = Handfast::connect(&server.url()).await.unwrap();
    let xid = |name| Xid { format_id: 1, gtrid: Gtrid::new(name).unwrap(), bqual: Bqual::new("").unwrap() };
    for name in ["kept", "lost"] {
        let mut branch = client.start_branch(&xid(name), Duration::ZERO).await.unwrap();
        branch.send("orders", Message::text(name)).await.unwrap();
        branch.end().await.unwrap();
        client.prepare_branch(&xid(name)).await.unwrap();
        client.commit_branch(&xid(name)).await.unwrap();
        server.run(&["backup", name]).ok();
    }
    let restored = Server::start_on(handfast, copy_of(&server.path("kept")));
    let client = Handfast::connect(&restored.url()).await.unwrap();
    for (name, code) in [("kept", RefusalCode::TransactionNotActive), ("lost", RefusalCode::HeuristicRollback)] {
        assert_eq!(client.commit_branch(&xid(name)).await.unwrap_err().code(), Some(code), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn p117_the_failure_of_a_dependent_counts_at_another_queue_manager_and_the_owner_learns_why() {
    let world = World::start();
    world.north.run(&["send", "orders", "one"]).ok();
    let mut tx = ship(&world.client().await).await;
    let dependent = world.client().await.join_transaction(&tx.export().await.unwrap()).await.unwrap();
    dependent.rollback(Blame::Message { error: "no stock".to_owned() }).await.unwrap();
    until("it is over", || world.is_quiet());
    assert_eq!(world.north.run_line("peek orders --output json").json()[0]["attempts"], 1);
    let outcome = tx.commit().await;
    assert!(matches!(outcome, CommitOutcome::RolledBack { .. }), "{outcome:?}");
    assert!(format!("{outcome:?}").contains("dependent 1 refused"), "{outcome:?}");
}
