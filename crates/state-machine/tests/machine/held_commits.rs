//! Another coordinator commits many branches with one request, and holds those whose databases are not done.

use std::time::Duration;

use handfast_protocol::CommitResult::{Deferred, Done, Held};
use handfast_protocol::{BranchCommit, CommitResult, ConnectionId, Heuristic, Outcome, Rights, Xid};
use handfast_queue::leader::{self, RequestRefused};
use handfast_queue::limits::ORDER_LEVEL;
use handfast_state_machine::participant::ended_before;
use handfast_state_machine::{Approach, ForeignState, Refusal, Request, Response};

use crate::foreign::{attach, branch, identity_of, recover};
use crate::rights::{add, grant};
use crate::world::{World, message};

fn xid(sequence: u64) -> Xid {
    branch(3, sequence)
}

/// Prepares the branches 1 to `count`, in each of which another client sends its number.
fn prepared(mut world: World, count: u64) -> World {
    world.create("shipments");
    attach(&mut world, identity_of(3, 1, 1), Approach::First).unwrap();
    for sequence in 1..=count {
        let messages = vec![message("shipments", &sequence.to_string())];
        world.queues(leader::Request::Start { xid: xid(sequence), timeout: Duration::ZERO }).unwrap();
        let send = Request::Queue(leader::Request::Send { xid: Some(xid(sequence)), producer: None, messages });
        let sent = world.ask_on(ConnectionId(10 + sequence), send);
        world.settle();
        world.response(sent).unwrap().unwrap();
        world.queues(leader::Request::End { xid: xid(sequence) }).unwrap();
        world.get(Request::Participant(leader::Request::Prepare { xid: xid(sequence) })).unwrap();
    }
    world
}

fn request(commits: &[(u64, bool)]) -> Request {
    let commits = commits.iter().map(|&(sequence, hold)| BranchCommit { xid: xid(sequence), hold }).collect();
    Request::Participant(leader::Request::CommitMany { commits })
}

fn commit(world: &mut World, commits: &[(u64, bool)]) -> Vec<CommitResult> {
    match world.get(request(commits)) {
        Ok(Response::Queue(leader::Response::Committed(results))) => results,
        other => panic!("not committed: {other:?}"),
    }
}

fn visible(world: &mut World) -> Vec<String> {
    std::iter::from_fn(|| world.receive(None, "shipments")).collect()
}

#[test]
fn p19_commits_share_one_entry_in_the_order_of_the_request() {
    let mut world = prepared(World::new(), 3);
    let entries = world.log.len();
    for _ in 0..2 {
        assert_eq!(commit(&mut world, &[(3, false), (1, false), (2, false)]), [Done; 3]);
        assert_eq!(world.log.len(), entries + 1);
    }
    assert_eq!(visible(&mut world), ["3", "1", "2"]);
}

#[test]
fn p19_a_repeated_request_waits_for_the_first() {
    let mut world = prepared(World::new(), 2);
    world.send_request(request(&[(1, true)]));
    assert_eq!(commit(&mut world, &[(1, false), (2, false)]), [Done; 2]);
    assert_eq!(visible(&mut world), ["1", "2"]);
}

#[test]
fn p200_a_held_message_keeps_its_position_over_a_crash() {
    let mut world = prepared(World::new(), 3);
    assert_eq!(commit(&mut world, &[(1, true), (2, false), (3, false)]), [Held, Done, Done]);
    world = world.crash(0);
    assert_eq!(commit(&mut world, &[(1, true)]), [Held]);
    assert_eq!(world.receive(None, "shipments").as_deref(), Some("2"));
    assert_eq!(commit(&mut world, &[(1, false)]), [Done]);
    assert_eq!(commit(&mut world, &[(1, true)]), [Done], "a delayed call holds nothing again");
    assert_eq!(visible(&mut world), ["1", "3"]);
    world.check();
}

#[test]
fn p201_a_held_branch_is_listed_until_something_releases_it() {
    let resolve =
        |outcome, force| Request::Queue(leader::Request::Resolve { xid: xid(1), outcome: Some(outcome), force });
    let rollback = || Request::Participant(leader::Request::Rollback { xid: xid(1), blame: None });
    for release in [
        Request::Participant(leader::Request::Commit { xid: xid(1), one_phase: false }),
        Request::Participant(leader::Request::Forget { xid: xid(1) }),
        resolve(Outcome::Committed, true),
    ] {
        let mut world = prepared(World::new(), 1);
        assert_eq!(commit(&mut world, &[(1, true)]), [Held]);
        world = world.crash(0);
        let refused = RequestRefused::AwaitsRelease { xid: xid(1) };
        for other in [rollback(), resolve(Outcome::RolledBack, true), resolve(Outcome::Committed, false)] {
            assert_eq!(world.get(other), Err(Refusal::Queue(refused.clone())));
        }
        assert_eq!(ended_before(Outcome::RolledBack, &refused), Some(Err(Heuristic::Commit)));
        let listed = world.get(Request::ListForeign { unprepared: false, after: None, limit: 9 });
        assert!(matches!(listed, Ok(Response::Foreign(page)) if page[0].state == ForeignState::Held));
        assert_eq!((recover(&mut world, 3, None, 9), visible(&mut world)), (vec![xid(1)], vec![]));

        world.get(release).unwrap();
        assert_eq!((recover(&mut world, 3, None, 9), visible(&mut world)), (vec![], vec!["1".to_owned()]));
        assert_eq!(commit(&mut world, &[(1, false)]), [Done]);
        world.check();
    }
}

#[test]
fn p116_a_request_ends_before_a_lost_or_forced_branch() {
    let mut world = prepared(World::new(), 3);
    world.queues(leader::Request::Resolve { xid: xid(2), outcome: Some(Outcome::RolledBack), force: true }).unwrap();
    for (odd, refused) in [
        (9, RequestRefused::BranchLost { xid: xid(9) }),
        (2, RequestRefused::Heuristic { xid: xid(2), outcome: Outcome::RolledBack }),
    ] {
        assert_eq!(commit(&mut world, &[(1, false), (odd, false), (3, false)]), [Done]);
        assert_eq!(world.get(request(&[(odd, false), (3, false)])), Err(Refusal::Queue(refused)));
    }
    assert_eq!(visible(&mut world), ["1"]);
}

#[test]
fn p202_nothing_is_held_below_the_feature_level() {
    let mut world = prepared(World::at_level(ORDER_LEVEL - 1), 3);
    assert_eq!(commit(&mut world, &[(1, false), (2, true), (3, false)]), [Done, Deferred]);
    assert_eq!((recover(&mut world, 3, None, 9), visible(&mut world)), (vec![xid(2), xid(3)], vec!["1".to_owned()]));
}

#[test]
fn s9_each_branch_of_a_request_must_belong_to_its_user() {
    let mut world = prepared(World::new(), 1);
    let ann = add(&mut world, "ann");
    grant(&mut world, None, "ann", Rights::COORDINATE, Rights::NONE);
    let own = Request::Attach { coordinator_identity: identity_of(4, 1, 1), approach: Approach::First };
    world.get_as(ann, own).unwrap();
    let bob = add(&mut world, "bob");
    grant(&mut world, None, "bob", Rights::COORDINATE, Rights::NONE);
    let commits = [branch(5, 1), branch(4, 1)].map(|xid| BranchCommit { xid, hold: false }).into();
    let request = Request::Participant(leader::Request::CommitMany { commits });
    assert_eq!(world.get_as(bob, request), Err(Refusal::OtherUsers));
}
