//! Tests of the durable state's rules. The submodules cover refusals, outcome expiry and random commands.

mod forgetting;
mod histories;
mod properties;
mod refusals;

use handfast_protocol::{CoordinatorId, Heuristic, Incarnation, PasswordPolicy, ResourceKind};
use handfast_store::MemStore;
use uuid::Uuid;

use super::*;
use crate::limits::RESOURCES_MAX;
use crate::{Branch, Command, Done, Refused};

fn identity(epoch: u64) -> Identity {
    Identity { coordinator: CoordinatorId(Uuid::from_u128(0xC0)), incarnation: Incarnation(1), epoch }
}

fn name(text: &str) -> ResourceName {
    ResourceName::new(text).unwrap()
}

fn resource(text: &str) -> Resource {
    Resource {
        name: name(text),
        kind: ResourceKind::PostgresMarker,
        address: "postgres://localhost/shop".to_owned(),
        id: Uuid::from_u128(7),
        schema: "public".to_owned(),
        foreign_keys: false,
        passwords: PasswordPolicy::Bound,
    }
}

fn branches(names: &[&str]) -> Vec<Branch> {
    names.iter().map(|text| Branch { resource: name(text) }).collect()
}

/// A state over a store in memory, in epoch 1, with the resources `ledger` and `stock`.
struct Fixture {
    store: MemStore,
    state: State,
}

impl Fixture {
    fn new() -> Fixture {
        let store = MemStore::default();
        let state = State::open(&store).unwrap();
        let mut fixture = Fixture { store, state };
        fixture.begin(1);
        for text in ["ledger", "stock"] {
            assert_eq!(fixture.apply(0, Command::AddResource { resource: resource(text) }), Ok(Done::Recorded));
        }
        fixture
    }

    fn begin(&mut self, epoch: u64) {
        let mut overlay = Overlay::new(&self.store);
        self.state.begin_epoch(&mut overlay, identity(epoch)).unwrap();
        let batch = overlay.into_batch();
        self.store.write(batch).unwrap();
    }

    fn apply(&mut self, now: u64, command: Command) -> Result<Done, Refused> {
        let mut overlay = Overlay::new(&self.store);
        let result = self.state.apply(&mut overlay, Timestamp(now), command).unwrap();
        let batch = overlay.into_batch();
        assert!(result.is_ok() || batch.is_empty(), "a refused command changes nothing");
        self.store.write(batch).unwrap();
        result
    }

    fn check(&self) {
        self.state.check_invariants(&self.store).unwrap().unwrap();
    }

    fn outcome(&self, id: GlobalId) -> Recorded {
        self.state.outcome(&self.store, id).unwrap()
    }
}

fn decided(outcome: Outcome) -> Recorded {
    Recorded::Decided { outcome, heuristic: None }
}

fn decide(id: GlobalId, names: &[&str]) -> Command {
    Command::Decide { id, branches: branches(names) }
}

fn delegate(id: GlobalId, to: &str, names: &[&str]) -> Command {
    Command::Delegate { id, resource: name(to), branches: branches(names), chain: None, send_rows: 0..0 }
}

fn conclude(id: GlobalId, outcome: Outcome) -> Command {
    Command::Conclude { id, outcome, forced: None }
}

fn acknowledge(id: GlobalId, at: &str, heuristic: Option<Heuristic>) -> Command {
    Command::Acknowledge { id, resource: name(at), heuristic }
}

#[test]
fn p3_resources_are_bounded_and_replaced_when_nothing_is_in_doubt() {
    let mut fixture = Fixture::new();
    for number in 2..RESOURCES_MAX {
        let command = Command::AddResource { resource: resource(&format!("r{number}")) };
        assert_eq!(fixture.apply(1, command), Ok(Done::Recorded));
    }
    let one_more = Command::AddResource { resource: resource("one-more") };
    assert_eq!(fixture.apply(1, one_more), Err(Refused::TooManyResources { count: RESOURCES_MAX }));
    let replaced = Resource { kind: ResourceKind::PostgresTwoPhase, ..resource("ledger") };
    assert_eq!(fixture.apply(1, Command::AddResource { resource: replaced.clone() }), Ok(Done::Recorded));
    assert_eq!(fixture.state.resource(&name("ledger")), Some(&replaced));
    fixture.check();
}

/// The first record of a transaction is written in the epoch that began it, or never (P2).
#[test]
fn p2_an_epoch_that_has_ended_decides_nothing() {
    let mut fixture = Fixture::new();
    let id = identity(1).id(1);
    fixture.begin(2);
    assert_eq!(fixture.apply(1, decide(id, &[])), Err(Refused::EpochEnded { id, epoch: 2 }));
    assert_eq!(fixture.outcome(id), Recorded::Unknown);
}

/// The local branch's sends stay locked until the last open branch acknowledges (P10).
#[test]
fn p10_the_last_acknowledgment_ends_the_transaction() {
    let mut fixture = Fixture::new();
    let id = identity(1).id(1);
    assert_eq!(fixture.apply(1, decide(id, &["ledger", "stock"])), Ok(Done::Decided(Outcome::Committed)));
    assert!(fixture.state.has_open_branches(id));
    assert_eq!(fixture.apply(2, acknowledge(id, "stock", None)), Ok(Done::Recorded));
    assert_eq!(fixture.apply(2, acknowledge(id, "stock", None)), Ok(Done::Recorded), "asked twice");
    assert!(fixture.state.has_open_branches(id));
    assert_eq!(fixture.apply(3, acknowledge(id, "ledger", None)), Ok(Done::Ended(Outcome::Committed)));
    assert!(!fixture.state.has_open_branches(id));
    assert_eq!(fixture.apply(4, acknowledge(id, "ledger", None)), Ok(Done::Recorded), "asked again after the end");
    assert_eq!(fixture.outcome(id), decided(Outcome::Committed));
    fixture.check();
}

/// Every commit checks whether its transaction already has an outcome. Replaying a long log at startup must not read
/// the store for each commit.
#[test]
fn a_start_knows_which_transactions_have_no_outcome() {
    let mut fixture = Fixture::new();
    // The transaction with the highest id is not the last to finish.
    for sequence in [1, 2, 70, 9, 3] {
        assert!(fixture.apply(1, decide(identity(1).id(sequence), &[])).is_ok());
    }
    let known = |fixture: &Fixture, epoch| {
        let ended = State::open(&fixture.store).unwrap().outcomes.marks;
        (1..=80).filter(|sequence| !ended.may_have(identity(epoch).id(*sequence))).collect::<Vec<u64>>()
    };
    assert_eq!(known(&fixture, 1), (71..=80).collect::<Vec<u64>>());
    fixture.begin(2);
    assert_eq!((known(&fixture, 1), known(&fixture, 2)), (vec![], (1..=80).collect()));
}

/// A delegated transaction has no outcome until the database responds (P11).
#[test]
fn p11_delegated_is_not_presumed() {
    let mut fixture = Fixture::new();
    let id = identity(1).id(1);
    assert_eq!(fixture.apply(1, delegate(id, "ledger", &["stock"])), Ok(Done::Recorded));
    fixture.begin(2);
    assert_eq!(fixture.outcome(id), Recorded::Delegated);
    assert_eq!(fixture.apply(2, conclude(id, Outcome::RolledBack)), Ok(Done::Decided(Outcome::RolledBack)));
    assert_eq!(
        fixture.apply(2, conclude(id, Outcome::RolledBack)),
        Ok(Done::Decided(Outcome::RolledBack)),
        "asked twice"
    );
    assert_eq!(fixture.apply(3, acknowledge(id, "stock", None)), Ok(Done::Ended(Outcome::RolledBack)));
    assert_eq!(fixture.outcome(id), decided(Outcome::RolledBack));
    fixture.check();
}

/// A forced decision is retained until it is forgotten, and a heuristic outcome reopens a finished transaction (G6).
#[test]
fn p16_heuristic_outcomes_are_kept_until_forgotten() {
    let mut fixture = Fixture::new();
    let [forced, reopened, undone] = [1, 2, 3].map(|sequence| identity(1).id(sequence));
    let hazard = |outcome| Recorded::Decided { outcome, heuristic: Some(Heuristic::Hazard) };
    assert_eq!(fixture.apply(1, delegate(forced, "ledger", &[])), Ok(Done::Recorded));
    let by_force =
        Command::Conclude { id: forced, outcome: Outcome::Committed, forced: Some(crate::Forced::Unreachable) };
    assert_eq!(fixture.apply(1, by_force), Ok(Done::Decided(Outcome::Committed)));
    assert_eq!(fixture.apply(1, decide(reopened, &[])), Ok(Done::Decided(Outcome::Committed)));
    for (id, outcome) in [(reopened, Outcome::Committed), (undone, Outcome::RolledBack)] {
        assert_eq!(fixture.apply(2, acknowledge(id, "stock", Some(Heuristic::Hazard))), Ok(Done::Recorded));
        assert_eq!(fixture.outcome(id), hazard(outcome));
    }
    assert_eq!((fixture.state.in_doubt_of(&name("ledger")), fixture.state.in_doubt_of(&name("stock"))), (1, 2));
    fixture.check();
    for (id, outcome) in [(forced, Outcome::Committed), (reopened, Outcome::Committed), (undone, Outcome::RolledBack)] {
        assert_eq!(fixture.apply(3, Command::Forget { id }), Ok(Done::Recorded));
        assert_eq!(fixture.outcome(id), hazard(outcome));
    }
    assert_eq!(fixture.state.transactions().count(), 0);
    fixture.check();
    // For the transaction that finished twice, the older entry expires first and leaves the later outcome intact.
    assert_eq!(fixture.apply(4, Command::ForgetOutcomes { before: Timestamp(3) }), Ok(Done::Recorded));
    assert_eq!(fixture.outcome(reopened), hazard(Outcome::Committed));
    fixture.check();
}

#[test]
fn the_heuristic_outcome_of_the_whole() {
    use Heuristic::{Commit, Hazard, Mixed, Rollback};
    let whole = |found: &[Option<Heuristic>]| {
        let branch = |(number, heuristic): (usize, &Option<Heuristic>)| RecordedBranch {
            resource: name(&format!("r{number}")),
            acknowledged: true,
            heuristic: *heuristic,
        };
        Transaction {
            id: identity(1).id(1),
            delegated_to: None,
            chain: None,
            outcome: Some(Outcome::Committed),
            decision: 1,
            since: Timestamp(0),
            branches: found.iter().enumerate().map(branch).collect(),
            received: None,
            send_rows: 0..0,
        }
        .heuristic()
    };
    let table: [(&[Option<Heuristic>], Option<Heuristic>); 6] = [
        (&[None, None], None),
        (&[Some(Rollback)], Some(Rollback)),
        (&[Some(Rollback), None], Some(Mixed)),
        (&[Some(Rollback), Some(Commit)], Some(Mixed)),
        (&[Some(Rollback), Some(Rollback)], Some(Rollback)),
        (&[Some(Mixed), Some(Hazard), None], Some(Hazard)),
    ];
    for (found, expected) in table {
        assert_eq!(whole(found), expected, "{found:?}");
    }
}

#[test]
fn p14_what_is_cleared_survives() {
    let mut fixture = Fixture::new();
    let through = identity(1).id(9);
    let cleared = Command::MarkersCleared { resource: name("ledger"), through };
    assert_eq!(fixture.apply(1, cleared), Ok(Done::Recorded));
    let reopened = State::open(&fixture.store).unwrap();
    assert_eq!(reopened.markers_cleared(&name("ledger")), Some(through));
    assert_eq!(reopened.markers_cleared(&name("stock")), None);
}

#[test]
fn every_key_is_of_its_kind_and_below_its_end() {
    let id = identity(1).id(1);
    let keys = [
        (keys::identity(), keys::KeyKind::Identity),
        (keys::resource(&name("ledger")), keys::KeyKind::Resource),
        (keys::transaction(id), keys::KeyKind::Transaction),
        (keys::outcome(id), keys::KeyKind::Outcome),
        (keys::order(u64::MAX), keys::KeyKind::Order),
        (keys::horizon(), keys::KeyKind::Horizon),
        (keys::history(u64::MAX), keys::KeyKind::History),
        (keys::commit(u64::MAX, u64::MAX), keys::KeyKind::Commit),
        (keys::epoch(u64::MAX), keys::KeyKind::Epoch),
        (keys::dropped(&name("ledger")), keys::KeyKind::Dropped),
        (keys::restore(), keys::KeyKind::Restore),
        (keys::complete((uuid::Uuid::max(), id.incarnation)), keys::KeyKind::Complete),
        (keys::confirmed(u64::MAX), keys::KeyKind::Confirmed),
    ];
    assert_eq!(keys.iter().map(|(_, kind)| *kind).collect::<Vec<_>>(), keys::KeyKind::ALL);
    for (key, kind) in keys {
        assert!(kind.start() <= key && key < kind.end());
        assert!((0xC0..=0xCF).contains(&key[0]), "the host and the queues use other first bytes");
    }
    assert_eq!(keys::read_id(&keys::outcome(id)), Some(id));
    assert_eq!(keys::read_name(&keys::resource(&name("ledger"))), Some(name("ledger")));
}

/// A corrupt record fails startup with an error that names its key (P29).
#[test]
fn p29_an_unreadable_record_is_named() {
    let mut fixture = Fixture::new();
    let mut overlay = Overlay::new(&fixture.store);
    overlay.put(Family::State, keys::resource(&name("ledger")), vec![1, 2, 3]);
    let batch = overlay.into_batch();
    fixture.store.write(batch).unwrap();
    let Err(StoreError::Unreadable { what, key, .. }) = State::open(&fixture.store) else { panic!("it was read") };
    assert_eq!((what, key.as_str()), ("resource", "c16c6564676572"));
}
