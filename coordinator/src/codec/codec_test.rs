//! Tests of the codec: round trips, fixtures of every stored format, and decoding of arbitrary bytes.

use proptest::prelude::*;

use super::*;
use crate::limits::BRANCHES_MAX;
use crate::state::{RecordedBranch, Transaction};
use crate::{Branch, Command, Identity, Resource};
use handfast_protocol::{PasswordPolicy, Timestamp};

fn ids() -> impl Strategy<Value = GlobalId> {
    any::<(u128, u64, u64, u64)>().prop_map(|(coordinator, incarnation, epoch, sequence)| {
        IdForm { coordinator, incarnation, epoch, sequence }.into()
    })
}

fn names() -> impl Strategy<Value = ResourceName> {
    "[a-z0-9_-]{1,48}".prop_map(|text| ResourceName::new(text).unwrap())
}

fn outcomes() -> impl Strategy<Value = Outcome> {
    prop::sample::select(vec![Outcome::Committed, Outcome::RolledBack])
}

fn heuristics() -> impl Strategy<Value = Option<Heuristic>> {
    let all = vec![Heuristic::Commit, Heuristic::Rollback, Heuristic::Mixed, Heuristic::Hazard];
    prop::option::of(prop::sample::select(all))
}

fn resources() -> impl Strategy<Value = Resource> {
    let policies = vec![PasswordPolicy::Unbound, PasswordPolicy::Bound, PasswordPolicy::Verified];
    let settings = (any::<bool>(), prop::sample::select(policies));
    (names(), prop::sample::select(ResourceKind::ALL.to_vec()), ".{0,60}", any::<u128>(), ".{0,60}", settings).prop_map(
        |(name, kind, address, id, schema, (foreign_keys, passwords))| Resource {
            name,
            kind,
            address,
            id: Uuid::from_u128(id),
            schema,
            foreign_keys,
            passwords,
        },
    )
}

fn branches() -> impl Strategy<Value = Vec<Branch>> {
    prop::collection::vec(names().prop_map(|resource| Branch { resource }), 0..=BRANCHES_MAX)
}

fn send_rows() -> impl Strategy<Value = std::ops::Range<u32>> {
    prop_oneof![Just(0..0), (1..u32::MAX).prop_map(|first| first..u32::MAX)]
}

fn commands() -> impl Strategy<Value = Command> {
    prop_oneof![
        resources().prop_map(|resource| Command::AddResource { resource }),
        resources().prop_map(|resource| Command::MoveResource { resource }),
        (ids(), outcomes(), branches()).prop_map(|(id, outcome, branches)| Command::Resolve { id, outcome, branches }),
        names().prop_map(|name| Command::RemoveResource { name }),
        (ids(), names(), branches(), any::<Option<u64>>(), send_rows()).prop_map(
            |(id, resource, branches, chain, send_rows)| {
                let chain = chain.map(|sequence| GlobalId { sequence, ..id });
                Command::Delegate { id, resource, branches, chain, send_rows }
            }
        ),
        (ids(), branches()).prop_map(|(id, branches)| Command::Decide { id, branches }),
        (ids(), outcomes(), any::<bool>()).prop_map(|(id, outcome, forced)| Command::Conclude {
            id,
            outcome,
            forced: forced.then_some(crate::Forced::Unreachable)
        }),
        (ids(), names(), heuristics()).prop_map(|(id, resource, heuristic)| Command::Acknowledge {
            id,
            resource,
            heuristic
        }),
        ids().prop_map(|id| Command::Forget { id }),
        any::<u64>().prop_map(|before| Command::ForgetOutcomes { before: Timestamp(before) }),
        (names(), ids()).prop_map(|(resource, through)| Command::MarkersCleared { resource, through }),
    ]
}

fn transactions() -> impl Strategy<Value = Transaction> {
    let branch = (names(), any::<bool>(), heuristics())
        .prop_map(|(resource, acknowledged, heuristic)| RecordedBranch { resource, acknowledged, heuristic });
    let branches = prop::collection::vec(branch, 0..=BRANCHES_MAX + 1);
    (
        ids(),
        prop::option::of(names()),
        prop::option::of(outcomes()),
        any::<(u64, u64, Option<u64>)>(),
        branches,
        send_rows(),
    )
        .prop_map(|(id, delegated_to, outcome, (decision, since, chain), branches, send_rows)| Transaction {
            id,
            delegated_to,
            chain: chain.map(|sequence| GlobalId { sequence, ..id }),
            outcome,
            decision,
            since: Timestamp(since),
            branches,
            received: since.is_multiple_of(2).then(|| vec![(u32::MAX, u32::MAX); crate::limits::COUNTED_QUEUES_MAX]),
            send_rows,
        })
}

fn encoded(command: &Command) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_command(command, &mut bytes);
    bytes
}

proptest! {
    #[test]
    fn commands_round_trip(command in commands()) {
        prop_assert_eq!(decode_command(&encoded(&command)), Ok(command));
    }

    #[test]
    fn records_round_trip(
        transaction in transactions(),
        resource in resources(),
        id in ids(),
        last in prop::option::of(names()),
        (outcome, heuristic, at, ordinal) in (outcomes(), heuristics(), any::<u64>(), any::<u64>()),
        cleared in prop::option::of(ids()),
    ) {
        let stored = encode_transaction(&transaction);
        prop_assert_eq!(decode_transaction(transaction.id, &stored), Ok(transaction));
        let stored = encode_resource(&resource, cleared);
        prop_assert_eq!(decode_resource(resource.name.clone(), &stored), Ok((resource, cleared)));
        let record = OutcomeRecord { outcome, heuristic, delegated_to: last, ordinal };
        prop_assert_eq!(decode_outcome(&encode_outcome(&record)), Ok(record));
        let record = OrderRecord { ended_at: Timestamp(at), id };
        prop_assert_eq!(decode_order(&encode_order(&record)), Ok(record));
        let record = HorizonRecord { highest: cleared, oldest: ordinal };
        prop_assert_eq!(decode_horizon(&encode_horizon(&record)), Ok(record));
        let identity = Identity { coordinator: id.coordinator, incarnation: id.incarnation, epoch: id.epoch };
        prop_assert_eq!(decode_identity(&encode_identity(&identity)), Ok(identity));
    }

    /// Arbitrary bytes cause no panic, and lengths in them are not trusted. A command that decodes survives a round
    /// trip.
    #[test]
    fn arbitrary_bytes_are_refused_or_read(mut bytes in prop::collection::vec(any::<u8>(), 0..200), valid: bool) {
        if let (true, Some(first)) = (valid, bytes.first_mut()) {
            *first = VERSION;
        }
        if let Ok(command) = decode_command(&bytes) {
            prop_assert_eq!(decode_command(&encoded(&command)), Ok(command));
        }
        let id = GlobalId::from(IdForm { coordinator: 0, incarnation: 0, epoch: 0, sequence: 0 });
        decode_transaction(id, &bytes).ok();
        decode_resource(ResourceName::new("ledger").unwrap(), &bytes).ok();
        decode_outcome(&bytes).ok();
        decode_order(&bytes).ok();
        decode_horizon(&bytes).ok();
        decode_identity(&bytes).ok();
    }

    #[test]
    fn a_flipped_or_cut_command_never_panics(command in commands(), at: prop::sample::Index, flip: u8) {
        let mut bytes = encoded(&command);
        let at = at.index(bytes.len());
        decode_command(&bytes[..at]).expect_err("a part of a command is no command");
        bytes[at] ^= flip;
        decode_command(&bytes).ok();
    }
}

#[test]
fn a_newer_version_is_named() {
    let newer = CommandUnreadable::Version { version: 2, newest: 1 };
    assert_eq!(decode_command(&[2, 0]), Err(newer));
    assert_eq!(decode_identity(&[9]), Err(RecordUnreadable::Version { version: 9 }));
    assert_eq!(decode_identity(&[]), Err(RecordUnreadable::Empty));
    let mut long =
        encode_identity(&Identity { coordinator: CoordinatorId(Uuid::nil()), incarnation: Incarnation(0), epoch: 0 })
            .to_vec();
    long.push(0);
    assert_eq!(decode_identity(&long), Err(RecordUnreadable::Malformed("1 bytes are left over".to_owned())));
}

fn name(text: &str) -> ResourceName {
    ResourceName::new(text).unwrap()
}

fn id() -> GlobalId {
    IdForm { coordinator: 0xC0, incarnation: 300, epoch: 2, sequence: 3 }.into()
}

fn resource() -> Resource {
    Resource {
        name: name("ledger"),
        kind: ResourceKind::PostgresTwoPhase,
        address: "a".to_owned(),
        id: Uuid::from_u128(7),
        schema: "s".to_owned(),
        foreign_keys: true,
        passwords: PasswordPolicy::Unbound,
    }
}

/// A resource with the settings of feature levels 2 to 33.
fn new_resource() -> Resource {
    Resource { foreign_keys: false, passwords: PasswordPolicy::Bound, ..resource() }
}

/// Fixtures of the released formats. A change of format needs a new version, and these fixtures must stay.
#[test]
fn fixtures_of_commands() {
    let stock = vec![Branch { resource: name("stock") }];
    let hazard = Some(Heuristic::Hazard);
    let table = [
        (Command::AddResource { resource: resource() }, "0100066c656467657202016107017300"),
        (Command::AddResource { resource: new_resource() }, "0109066c6564676572020161070173000001"),
        (Command::RemoveResource { name: name("ledger") }, "0101066c6564676572"),
        (
            Command::Delegate {
                id: id(),
                resource: name("ledger"),
                branches: stock.clone(),
                chain: None,
                send_rows: 0..0,
            },
            "0102c0fb2c010203066c6564676572010573746f636b",
        ),
        (
            Command::Delegate {
                id: id(),
                resource: name("ledger"),
                branches: Vec::new(),
                chain: Some(first()),
                send_rows: 0..0,
            },
            "010ec0fb2c010203066c65646765720001",
        ),
        (Command::Decide { id: id(), branches: stock }, "0103c0fb2c010203010573746f636b"),
        (
            Command::Conclude { id: id(), outcome: Outcome::RolledBack, forced: Some(crate::Forced::Unreachable) },
            "0104c0fb2c0102030201",
        ),
        (
            Command::Conclude { id: id(), outcome: Outcome::Committed, forced: Some(crate::Forced::WithoutRow) },
            "0113c0fb2c01020301",
        ),
        (
            Command::Acknowledge { id: id(), resource: name("stock"), heuristic: hazard },
            "0105c0fb2c0102030573746f636b0104",
        ),
        (Command::Forget { id: id() }, "0106c0fb2c010203"),
        (Command::ForgetOutcomes { before: Timestamp(5) }, "010705"),
        (Command::MarkersCleared { resource: name("ledger"), through: id() }, "0108066c6564676572c0fb2c010203"),
        (Command::CommitsLost { series: 9, loss: loss() }, "010a090102030405"),
        (Command::ConfirmLoss { resource: name("stock"), loss: loss() }, "010b0573746f636b0102030405"),
    ];
    for (command, bytes) in table {
        assert_eq!(hex::encode(encoded(&command)), bytes, "{command:?}");
    }
}

/// Like `fixtures_of_commands`, for the store's records.
#[test]
fn fixtures_of_records() {
    let branch = RecordedBranch { resource: name("stock"), acknowledged: true, heuristic: None };
    let transaction = Transaction {
        id: id(),
        delegated_to: Some(name("ledger")),
        chain: None,
        outcome: Some(Outcome::Committed),
        decision: 4,
        since: Timestamp(5),
        branches: vec![branch],
        received: None,
        send_rows: 0..0,
    };
    let outcome = OutcomeRecord {
        outcome: Outcome::Committed,
        heuristic: Some(Heuristic::Mixed),
        delegated_to: Some(name("ledger")),
        ordinal: 6,
    };
    let order = OrderRecord { ended_at: Timestamp(5), id: id() };
    let horizon = HorizonRecord { highest: Some(id()), oldest: 6 };
    let GlobalId { coordinator, incarnation, epoch, .. } = id();
    let table = [
        (encode_resource(&resource(), Some(id())), "0102016107017301c0fb2c010203"),
        (encode_resource(&new_resource(), Some(id())), "0202016107017301c0fb2c0102030001"),
        (encode_transaction(&transaction), "0101066c656467657201010405010573746f636b0100"),
        (
            encode_transaction(&Transaction { chain: Some(first()), ..transaction }),
            "0201066c656467657201010405010573746f636b010001",
        ),
        (encode_outcome(&outcome), "0101010301066c656467657206"),
        (encode_order(&order), "0105c0fb2c010203"),
        (encode_horizon(&horizon), "0101c0fb2c01020306"),
        (encode_identity(&Identity { coordinator, incarnation, epoch }), "01c0fb2c0102"),
    ];
    for (stored, bytes) in table {
        assert_eq!(hex::encode(&stored), bytes);
    }
}

/// The first transaction of a chain.
fn first() -> GlobalId {
    GlobalId { sequence: 1, ..id() }
}

fn loss() -> crate::state::Loss {
    let commits = handfast_protocol::LostCommits { count: 1, from: Timestamp(2), to: Timestamp(3) };
    crate::state::Loss { commits, numbers: 4..5, kept: Vec::new() }
}

#[test]
fn commit_histories_keep_their_bytes() {
    let history = crate::state::History {
        series: 9,
        since: Timestamp(8),
        sources: vec![6],
        loss: Some(loss()),
        ..Default::default()
    };
    let owner = (name("stock"), Uuid::from_u128(7));
    assert_eq!(hex::encode(encode_history(&owner, &history)), "0100090573746f636b07080106010102030405");
    assert_eq!(hex::encode(encode_discarded(9, 2)), "01010902");
    let commit = crate::state::Commit { number: 4, id: id(), from: Timestamp(5), to: Timestamp(6), received: None };
    assert_eq!(hex::encode(encode_commit(&commit)), "0104c0fb2c0102030506");
}

#[test]
fn the_forms_of_level_24_keep_their_bytes() {
    use crate::state::{Dropped, History, Loss, Recreated};

    let through = super::IdForm { coordinator: 1, incarnation: 2, epoch: 3, sequence: 4 }.into();
    let loss = Loss { numbers: 4..9, kept: vec![5..6, 7..8], ..loss() };
    let commands: [(Command, &[u8]); 2] = [
        (Command::TablesMissing { resource: name("a"), through, recreates: true }, &[1, 15, 1, 97, 1, 2, 3, 4, 1]),
        (Command::CommitsLost { series: 7, loss: loss.clone() }, &[1, 16, 7, 1, 2, 3, 4, 9, 2, 5, 6, 7, 8]),
    ];
    for (command, bytes) in commands {
        let mut encoded = Vec::new();
        super::encode_command(&command, &mut encoded);
        assert_eq!((encoded.as_slice(), super::decode_command(bytes)), (bytes, Ok(command)));
    }

    let start = handfast_protocol::Watermark { commits: 6, time: Timestamp(7) };
    let dropped = Dropped { through, commits: 5, recreated: Some(Recreated { through, start }) };
    let bytes: &[u8] = &[1, 1, 2, 3, 4, 5, 1, 1, 2, 3, 4, 6, 7];
    assert_eq!((&*super::encode_dropped(&dropped), super::decode_dropped(bytes)), (bytes, Ok(dropped)));

    let history = History { series: 7, since: Timestamp(1), loss: Some(loss), ..History::default() };
    let bytes: &[u8] = &[1, 2, 7, 1, 97, 0, 1, 0, 1, 1, 2, 3, 4, 9, 2, 5, 6, 7, 8];
    assert_eq!(super::encode_history(&(name("a"), uuid::Uuid::nil()), &history), bytes);
    assert!(matches!(super::decode_history(bytes), Ok(super::HistoryRecord::Kept(_, read)) if read == history));
}

#[test]
fn the_forms_of_level_27_keep_their_bytes() {
    use crate::state::History;

    let id = super::IdForm { coordinator: 1, incarnation: 2, epoch: 3, sequence: 4 }.into();
    let (command, mut encoded) = (Command::CommittedElsewhere { resource: name("a"), id }, Vec::new());
    super::encode_command(&command, &mut encoded);
    assert_eq!(encoded, [1, 17, 1, 97, 1, 2, 3, 4]);
    assert_eq!(super::decode_command(&encoded), Ok(command));

    let history =
        History { series: 7, loss: Some(loss()), has_loss_rows: true, elsewhere: vec![id], ..History::default() };
    let bytes: &[u8] = &[1, 3, 7, 1, 97, 0, 0, 0, 1, 1, 2, 3, 4, 5, 0, 1, 1, 1, 2, 3, 4];
    assert_eq!(super::encode_history(&(name("a"), uuid::Uuid::nil()), &history), bytes);
    assert!(matches!(super::decode_history(bytes), Ok(super::HistoryRecord::Kept(_, read)) if read == history));
}

#[test]
fn the_forms_of_level_29_stay() {
    use crate::state::Restore;

    let (command, mut encoded) = (Command::Verdict { resource: name("a"), is_complete: true }, Vec::new());
    super::encode_command(&command, &mut encoded);
    assert_eq!(encoded, [1, 18, 1, 97, 1]);
    assert_eq!(super::decode_command(&encoded), Ok(command));
    let restore = Restore { previous: handfast_protocol::Incarnation(2), ended_at: handfast_protocol::Timestamp(3) };
    assert_eq!(super::encode_restore(restore), [1, 2, 3].as_slice());
    assert_eq!(super::decode_restore(&[1, 2, 3]), Ok(restore));
}

#[test]
fn the_forms_of_level_31_stay() {
    let id = super::IdForm { coordinator: 1, incarnation: 2, epoch: 3, sequence: 4 }.into();
    let received = Some(vec![(7, 8)]);
    let commit = crate::state::Commit { number: 9, id, from: Timestamp(5), to: Timestamp(6), received };
    let bytes: &[u8] = &[2, 9, 1, 2, 3, 4, 5, 6, 1, 7, 8];
    assert_eq!((&*encode_commit(&commit), super::decode_commit(bytes)), (bytes, Ok(commit.clone())));

    let (since, branches, received) = (Timestamp(5), Vec::new(), commit.received);
    let record = Transaction {
        id,
        delegated_to: None,
        chain: None,
        outcome: None,
        decision: 0,
        since,
        branches,
        received,
        send_rows: 0..0,
    };
    let bytes: &[u8] = &[3, 0, 0, 0, 5, 0, 0, 1, 7, 8];
    assert_eq!((&*encode_transaction(&record), super::decode_transaction(id, bytes)), (bytes, Ok(record)));

    let bytes: &[u8] = &[1, 1, 2, 3, 4, 5, 0, 6];
    let confirmed = crate::state::Confirmed { loss: loss(), commits: 6 };
    assert_eq!((&*super::encode_confirmed(&confirmed), super::decode_confirmed(bytes)), (bytes, Ok(confirmed)));
}

#[test]
fn a_resource_of_level_34_keeps_its_bytes() {
    let resource = Resource { passwords: PasswordPolicy::Verified, ..new_resource() };
    let commands = [
        (Command::AddResource { resource: resource.clone() }, "0114066c65646765720201610701730000"),
        (Command::MoveResource { resource: resource.clone() }, "0115066c65646765720201610701730000"),
        (Command::MoveResource { resource: new_resource() }, "010c066c6564676572020161070173000001"),
    ];
    for (command, bytes) in commands {
        assert_eq!(hex::encode(encoded(&command)), bytes);
        assert_eq!(decode_command(&encoded(&command)), Ok(command));
    }
    let stored = encode_resource(&resource, Some(id()));
    assert_eq!(hex::encode(&stored), "0302016107017301c0fb2c01020300");
    assert_eq!(decode_resource(name("ledger"), &stored), Ok((resource, Some(id()))));
}

#[test]
fn fixtures_with_send_rows() {
    let (id, chain, send_rows) = (id(), Some(first()), 2..5);
    let command =
        Command::Delegate { id, resource: name("l"), branches: Vec::new(), chain, send_rows: send_rows.clone() };
    let bytes: &[u8] = &[1, 22, 0xC0, 0xFB, 0x2C, 1, 2, 3, 1, b'l', 0, 1, 1, 2, 5];
    assert_eq!((&*encoded(&command), decode_command(bytes)), (bytes, Ok(command)));

    let (since, branches, received) = (Timestamp(5), Vec::new(), Some(vec![(7, 8)]));
    let record =
        Transaction { id, delegated_to: None, chain, outcome: None, decision: 0, since, branches, received, send_rows };
    let bytes: &[u8] = &[4, 0, 0, 0, 5, 0, 1, 1, 1, 1, 7, 8, 2, 5];
    assert_eq!((&*encode_transaction(&record), super::decode_transaction(id, bytes)), (bytes, Ok(record)));
}
