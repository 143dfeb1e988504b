use bytes::Bytes;
use handfast_wal::LogOptions;
use handfast_wal::disk::{Crash, Fault, SimulatedDisk, Survival};

use super::*;
use crate::codec::PositionRecord;

const VOTE: VoteRecord = VoteRecord { term: 3, voted_for: 2, granted: true };

fn open(disk: &SimulatedDisk) -> Log<SimulatedDisk> {
    Log::open(disk.clone(), LogOptions { segment_bytes: 256 << 10, ..LogOptions::default() }).unwrap()
}

fn log_id(term: u64, index: u64) -> LogIdRecord {
    LogIdRecord { term, index: index - 1 }
}

/// A log with [`VOTE`] that is purged up to 2. Entries 3 and 4 have term 2 and a payload, and 5 is blank in term 3.
fn used_log(disk: &SimulatedDisk) -> Log<SimulatedDisk> {
    let entry = |index, term, kind, payload: &str| {
        let mut stored = BytesMut::new();
        codec::encode_entry(&mut stored, &EntryHeader { kind, log_id: log_id(term, index) }, payload.as_bytes());
        Record::Entry { index, payload: stored.freeze() }
    };
    let mut log = open(disk);
    log.append(&restart_at(log_id(1, 2), StateRecord { vote: Some(VOTE), committed: None })).unwrap();
    let (normal, blank) = (EntryKind::Normal, EntryKind::Blank);
    log.append(&[entry(3, 2, normal.clone(), "third"), entry(4, 2, normal, "fourth"), entry(5, 3, blank, "")]).unwrap();
    log.sync().unwrap();
    log
}

fn position(term: u64, index: u64) -> Bytes {
    let mut stored = BytesMut::new();
    let position = PositionRecord { log_id: log_id(term, index), membership_log_id: None, membership: sole_voter() };
    codec::encode_position(&mut stored, &position);
    stored.freeze()
}

/// The purge point, the last index, the last term and the state record.
fn summary(log: &Log<SimulatedDisk>) -> (u64, u64, u64, StateRecord) {
    (log.first_index() - 1, log.last_index(), last_term(log).unwrap(), state_of(log).unwrap())
}

/// The log as a power loss leaves it.
fn durable(mut disk: SimulatedDisk) -> Log<SimulatedDisk> {
    disk.crash(Crash::PowerLoss(Survival::Nothing));
    open(&disk)
}

#[test]
fn p67_a_log_that_has_the_snapshots_last_entry_or_is_purged_beyond_it_stays() {
    for (term, index, is_of_use) in [(1, 1, false), (1, 2, true), (2, 4, true), (3, 5, true)] {
        let mut log = used_log(&SimulatedDisk::new());
        let before = summary(&log);
        assert_eq!(fit_to_snapshot(&mut log, &position(term, index)).unwrap(), is_of_use, "at {index}");
        assert_eq!(summary(&log), before, "at {index}");
    }
}

#[test]
fn p67_a_log_with_another_entry_or_none_there_begins_anew_and_keeps_a_later_vote() {
    let abstention = VoteRecord { term: 4, voted_for: 0, granted: false };
    for (term, index, vote) in [(3, 4, VOTE), (3, 9, VOTE), (4, 5, abstention), (4, 9, abstention)] {
        let disk = SimulatedDisk::new();
        assert!(fit_to_snapshot(&mut used_log(&disk), &position(term, index)).unwrap());
        let state = StateRecord { vote: Some(vote), committed: Some(log_id(term, index)) };
        assert_eq!(summary(&durable(disk)), (index, index, term, state));
    }
}

#[test]
fn p67_fitting_can_be_repeated_after_a_crash_at_any_step() {
    let mut whole = used_log(&SimulatedDisk::new());
    fit_to_snapshot(&mut whole, &position(4, 4)).unwrap();
    let torn = Survival::Torn { changes: 0, bytes: 60 };
    for survival in [Survival::Nothing, Survival::Everything, torn] {
        let finished = (0..20).position(|after| {
            let mut disk = SimulatedDisk::new();
            let mut log = used_log(&disk);
            disk.plan(Fault::Halt { after });
            let is_finished = fit_to_snapshot(&mut log, &position(4, 4)).is_ok();
            disk.crash(Crash::PowerLoss(survival));
            let mut log = open(&disk);
            assert!(fit_to_snapshot(&mut log, &position(4, 4)).unwrap());
            assert_eq!(summary(&log), summary(&whole), "{survival:?} after {after} changes");
            is_finished
        });
        assert!(finished > Some(0));
    }
}

#[test]
fn a_damaged_position_is_an_error() {
    let fitted = fit_to_snapshot(&mut used_log(&SimulatedDisk::new()), &position(4, 9)[..2]);
    assert!(matches!(fitted, Err(CopyError::Record(DecodeError::Malformed { .. }))), "{fitted:?}");
}

#[test]
fn p83_the_sole_voter_keeps_every_entry_and_begins_a_term_above_its_vote() {
    let disk = SimulatedDisk::new();
    let mut log = used_log(&disk);
    let state = StateRecord { vote: Some(VoteRecord { term: 7, ..VOTE }), committed: Some(log_id(2, 3)) };
    log.append(&[Record::State { payload: codec::encode_state(&state) }]).unwrap();
    make_sole_voter(&mut log).unwrap();

    let log = durable(disk);
    let vote = Some(VoteRecord { term: 8, voted_for: 1, granted: true });
    assert_eq!(summary(&log), (2, 6, 8, StateRecord { vote, ..state }));
    let (header, _) = codec::decode_entry(&log.read(6..7, 0).unwrap()[0].1).unwrap();
    assert_eq!(header, EntryHeader { kind: EntryKind::Membership(sole_voter()), log_id: log_id(8, 6) });
}

#[test]
fn the_last_payload_is_found_behind_blank_entries_and_not_behind_the_purge_point() {
    let mut log = used_log(&SimulatedDisk::new());
    assert_eq!(last_payload(&log).unwrap().unwrap(), "fourth");
    fit_to_snapshot(&mut log, &position(3, 9)).unwrap();
    assert_eq!(last_payload(&log).unwrap(), None);

    let empty = open(&SimulatedDisk::new());
    assert_eq!((last_payload(&empty).unwrap(), last_term(&empty).unwrap()), (None, 0));
}
