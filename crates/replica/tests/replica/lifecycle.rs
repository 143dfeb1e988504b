//! Tests a single-member replica on a real log: ordering, restarts, flush marks and shutdown.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::recorder::{Contents, Record, Recorder};
use bytes::Bytes;
use handfast_replica::{
    Leadership, PAYLOAD_BYTES_MAX, ProposeError, Replica, ReplicaConfig, StartError, StopReason, UNFLUSHED_BYTES_MAX,
};
use handfast_wal::disk::RealDisk;
use handfast_wal::{Log, LogOptions, LogWriter};

fn open_log(directory: &Path) -> LogWriter {
    let disk = RealDisk::open(directory).unwrap();
    let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
    LogWriter::start(Log::open(disk, options).unwrap())
}

async fn start(directory: &Path, contents: Contents) -> (Replica, Record) {
    let (machine, record) = Recorder::opened_with(contents);
    let log = open_log(directory);
    let replica = Replica::start(ReplicaConfig::default(), log, machine).await.unwrap();
    (replica, record)
}

/// Starts a leader whose state machine is paused.
async fn start_paused(directory: &Path) -> (Replica, Record) {
    let (replica, record) = start(directory, Contents::default()).await;
    let known = record.contents();
    replica.shutdown().await.unwrap();
    let (machine, mut record) = Recorder::paused(known.clone());
    let log = open_log(directory);
    let starting = tokio::spawn(Replica::start(ReplicaConfig::default(), log, machine));
    // The new leader's own entry is all that is left to apply, and start waits for it.
    record.until_apply_called(known.index + 1).await;
    assert!(!starting.is_finished());
    record.resume_for(1);
    (starting.await.unwrap().unwrap(), record)
}

async fn start_error(directory: &Path, config: ReplicaConfig, contents: Contents) -> StartError {
    let (machine, _) = Recorder::opened_with(contents);
    Replica::start(config, open_log(directory), machine).await.unwrap_err()
}

fn payload(number: usize) -> Bytes {
    Bytes::from(format!("payload {number}"))
}

fn payloads(numbers: std::ops::Range<usize>) -> Vec<Bytes> {
    numbers.map(payload).collect()
}

async fn propose(replica: &Replica, numbers: std::ops::Range<usize>) {
    for number in numbers {
        replica.propose(payload(number)).await.unwrap();
    }
}

fn applied(contents: &Contents) -> Vec<Bytes> {
    contents.payloads.iter().map(|(_, payload)| payload.clone()).collect()
}

fn term(replica: &Replica) -> u64 {
    match &*replica.leadership().borrow() {
        Leadership::Leader { term, .. } => *term,
        other => panic!("leads nothing: {other:?}"),
    }
}

async fn until_stopped(replica: &Replica) -> StopReason {
    let mut leadership = replica.leadership();
    let stopped = |seen: &Leadership| matches!(seen, Leadership::Stopped { .. });
    match &*leadership.wait_for(stopped).await.unwrap() {
        Leadership::Stopped { reason } => reason.clone(),
        other => panic!("not stopped: {other:?}"),
    }
}

#[tokio::test]
async fn leads_without_waiting_for_an_election_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let mut last_term = 0;
    for _ in 0..3 {
        let before = Instant::now();
        let (replica, _) = start(directory.path(), Contents::default()).await;
        let took = before.elapsed();
        assert!(took < Duration::from_secs(1), "took {took:?}");
        // Every start is a new leadership (P2).
        assert!(term(&replica) > last_term);
        last_term = term(&replica);
        replica.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_proposals_are_applied_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, mut record) = start(directory.path(), Contents::default()).await;
    propose(&replica, 0..1000).await;
    let contents = record.until_payloads(1000).await;
    assert_eq!(applied(&contents), payloads(0..1000));
    replica.shutdown().await.unwrap();
}

/// A restart applies every entry above the store's position again, once and in order (G2, D1). The recorder itself asserts
/// that no index is skipped or repeated.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_replays_exactly_what_is_above_the_position() {
    let directory = tempfile::tempdir().unwrap();
    let mut contents = vec![Contents::default()];
    let mut proposed = 0;
    for _ in 0..4 {
        let (replica, mut record) = start(directory.path(), contents[contents.len() - 1].clone()).await;
        for step in [1, 7, 100] {
            propose(&replica, proposed..proposed + step).await;
            proposed += step;
            contents.push(record.until_payloads(proposed).await);
        }
        replica.shutdown().await.unwrap();
    }
    for flushed in contents {
        let from = flushed.payloads.len();
        let (replica, record) = start(directory.path(), flushed).await;
        // No waiting: `start` returns when all is applied again.
        let again = record.contents();
        assert_eq!(applied(&again), payloads(0..proposed), "store flushed at {from}");
        replica.shutdown().await.unwrap();
    }
}

/// The flush mark purges the log (P30). The rest of the log is enough for a store that holds everything up to the mark.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p30_flushed_purges_and_a_restart_goes_on_from_there() {
    let directory = tempfile::tempdir().unwrap();
    let log = open_log(directory.path());
    let (machine, mut record) = Recorder::opened_with(Contents::default());
    let replica = Replica::start(ReplicaConfig::default(), log.clone(), machine).await.unwrap();

    propose(&replica, 0..100).await;
    let flushed = record.until_payloads(100).await;
    propose(&replica, 100..150).await;
    record.until_payloads(150).await;
    let before = replica.unflushed_bytes();
    replica.flushed(flushed.position.clone().unwrap()).await.unwrap();
    assert_eq!(log.first_index(), flushed.index + 1);
    assert!(replica.unflushed_bytes() < before);
    assert_eq!(replica.unflushed_bytes(), log.bytes_since(flushed.index));
    // Reporting the same position again changes nothing.
    replica.flushed(flushed.position.clone().unwrap()).await.unwrap();
    assert_eq!(log.first_index(), flushed.index + 1);
    replica.shutdown().await.unwrap();

    let (replica, mut record) = start(directory.path(), flushed).await;
    assert_eq!(applied(&record.contents()), payloads(0..150));
    propose(&replica, 150..160).await;
    let all = record.until_payloads(160).await;
    assert_eq!(applied(&all), payloads(0..160));
    // Everything flushed, nothing left in the log: the next start has nothing to replay.
    replica.flushed(all.position.clone().unwrap()).await.unwrap();
    assert_eq!(replica.unflushed_bytes(), 0);
    replica.shutdown().await.unwrap();
    let (replica, record) = start(directory.path(), all.clone()).await;
    assert_eq!(record.contents().payloads, all.payloads);
    replica.shutdown().await.unwrap();
}

/// A directory that was lost, or put back from another time, stops the start (P29, D12).
#[tokio::test]
async fn store_and_log_that_do_not_belong_together_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, mut record) = start(directory.path(), Contents::default()).await;
    propose(&replica, 0..10).await;
    let flushed = record.until_payloads(10).await;
    replica.flushed(flushed.position.clone().unwrap()).await.unwrap();
    propose(&replica, 10..20).await;
    let all = record.until_payloads(20).await;
    replica.shutdown().await.unwrap();

    let config = ReplicaConfig::default();
    let error = start_error(directory.path(), config.clone(), Contents::default()).await;
    assert!(matches!(error, StartError::StoreBehindLog { position: 0, purged } if purged == flushed.index), "{error}");

    let other = tempfile::tempdir().unwrap();
    let error = start_error(other.path(), config.clone(), all.clone()).await;
    assert!(matches!(error, StartError::LogBehindStore { position, last: 0 } if position == all.index), "{error}");

    // A log of the same length. Its second leadership wrote the entries that the first one wrote in the store's log.
    for round in 0..2 {
        let (replica, mut record) = start(other.path(), Contents::default()).await;
        propose(&replica, 0..20 * round).await;
        record.until_payloads(20 * round).await;
        replica.shutdown().await.unwrap();
    }
    let error = start_error(other.path(), config, all.clone()).await;
    assert!(matches!(error, StartError::Diverged { index, .. } if index == all.index), "{error}");

    let mut garbled = all;
    garbled.position = Some(Bytes::from_static(b"\x09nonsense"));
    let error = start_error(directory.path(), ReplicaConfig::default(), garbled).await;
    assert!(matches!(error, StartError::Position(_)), "{error}");
}

#[tokio::test]
async fn another_nodes_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, _) = start(directory.path(), Contents::default()).await;
    replica.shutdown().await.unwrap();
    let error = start_error(directory.path(), ReplicaConfig { node_id: 2 }, Contents::default()).await;
    assert!(matches!(&error, StartError::Members { node_id: 2, voters } if voters == &[1]), "{error}");
    // Nothing was changed by the refusal.
    let (replica, _) = start(directory.path(), Contents::default()).await;
    replica.shutdown().await.unwrap();
}

/// The barrier waits until everything that was committed before it is applied (P8).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_barrier_waits_for_the_apply_of_what_is_committed() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, mut record) = start_paused(directory.path()).await;
    let led = record.contents().index;
    propose(&replica, 0..1).await;
    record.until_apply_called(led + 1).await;
    let mut barrier = Box::pin(replica.read_barrier());
    let early = tokio::time::timeout(Duration::from_millis(50), &mut barrier).await;
    assert!(early.is_err(), "the barrier did not wait for the apply");
    record.resume();
    barrier.await.unwrap();
    assert_eq!(applied(&record.contents()), payloads(0..1));
    replica.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_state_machine_error_stops_the_replica_with_its_cause() {
    let directory = tempfile::tempdir().unwrap();
    let (machine, record) = Recorder::opened_with(Contents::default());
    let machine = machine.failing_on(b"payload 1");
    let log = open_log(directory.path());
    let replica = Replica::start(ReplicaConfig::default(), log, machine).await.unwrap();
    propose(&replica, 0..1).await;
    replica.propose(payload(1)).await.unwrap();
    let reason = until_stopped(&replica).await;
    assert!(matches!(reason, StopReason::StateMachine(_)), "{reason}");
    assert!(reason.to_string().contains("the disk of the state machine is gone"), "{reason}");
    let refused = replica.propose(payload(2)).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Stopped(StopReason::StateMachine(_))), "{refused}");
    assert!(matches!(replica.shutdown().await, Err(StopReason::StateMachine(_))));
    // The payload is in the log, so a restart with a working state machine applies it.
    let (replica, record) = start(directory.path(), record.contents()).await;
    assert_eq!(applied(&record.contents()), payloads(0..2));
    replica.shutdown().await.unwrap();
}

/// The replica must stop even without a later entry that would make openraft notice the panic (D12).
#[tokio::test]
async fn a_panic_of_the_state_machine_stops_the_replica_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let (machine, record) = Recorder::opened_with(Contents::default());
    let machine = machine.panicking_on(b"payload 0");
    let log = open_log(directory.path());
    let replica = Replica::start(ReplicaConfig::default(), log, machine).await.unwrap();
    propose(&replica, 0..1).await;
    let reason = until_stopped(&replica).await;
    assert!(matches!(reason, StopReason::StateMachinePanicked), "{reason}");
    replica.shutdown().await.unwrap_err();

    // A panic during a start stops the replica, too.
    let (machine, _) = Recorder::opened_with(record.contents());
    let machine = machine.panicking_on(b"payload 0");
    let log = open_log(directory.path());
    let error = Replica::start(ReplicaConfig::default(), log, machine).await;
    assert!(matches!(error, Err(StartError::Stopped(StopReason::StateMachinePanicked))), "{error:?}");
}

#[tokio::test]
async fn a_panic_with_more_entries_to_apply_is_no_clean_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let machine = Recorder::opened_with(Contents::default()).0.panicking_on(b"payload 0");
    let replica = Replica::start(ReplicaConfig::default(), open_log(directory.path()), machine).await.unwrap();
    while replica.propose(payload(0)).await.is_ok() {
        tokio::task::yield_now().await;
    }
    let reason = until_stopped(&replica).await;
    assert!(matches!(reason, StopReason::StateMachinePanicked), "{reason}");
}

#[tokio::test]
async fn every_call_returns_stopped_after_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, record) = start(directory.path(), Contents::default()).await;
    replica.shutdown().await.unwrap();
    assert!(matches!(until_stopped(&replica).await, StopReason::Shutdown));
    let proposed = replica.propose(payload(0)).await;
    assert!(matches!(proposed, Err(ProposeError::Stopped(StopReason::Shutdown))));
    replica.read_barrier().await.unwrap_err();
    // The position is of the leader's own entry, which no mark covers yet.
    replica.flushed(record.contents().position.unwrap()).await.unwrap_err();
    replica.shutdown().await.unwrap();
}

/// The server closes its store after `shutdown`, so no apply may start or still be running by then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_waits_for_a_running_apply() {
    let directory = tempfile::tempdir().unwrap();
    let (replica, mut record) = start_paused(directory.path()).await;
    let led = record.contents().index;
    propose(&replica, 0..1).await;
    record.until_apply_called(led + 1).await;
    let mut shutdown = Box::pin(replica.shutdown());
    let early = tokio::time::timeout(Duration::from_millis(50), &mut shutdown).await;
    assert!(early.is_err(), "shutdown did not wait for the apply");
    record.resume();
    shutdown.await.unwrap();
    assert_eq!(applied(&record.contents()), payloads(0..1));
}

/// Both limits refuse a proposal before anything is written. After a flush proposals are taken again (P30, G7).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_proposals_and_too_much_unflushed_log_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let disk = RealDisk::open(directory.path()).unwrap();
    let log = LogWriter::start(Log::open(disk, LogOptions::default()).unwrap());
    let (machine, mut record) = Recorder::opened_with(Contents::default());
    let replica = Replica::start(ReplicaConfig::default(), log, machine).await.unwrap();

    let refused = replica.propose(Bytes::from(vec![0; PAYLOAD_BYTES_MAX + 1])).await.unwrap_err();
    assert!(matches!(refused, ProposeError::TooLarge { bytes } if bytes == PAYLOAD_BYTES_MAX + 1));

    let large = Bytes::from(vec![0; PAYLOAD_BYTES_MAX]);
    let fill = UNFLUSHED_BYTES_MAX as usize / PAYLOAD_BYTES_MAX;
    for number in 1..=fill {
        replica.propose(large.clone()).await.unwrap();
        record.until_payloads(number).await;
    }
    let refused = replica.propose(payload(0)).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Unflushed { bytes } if bytes >= UNFLUSHED_BYTES_MAX), "{refused}");
    replica.flushed(record.contents().position.unwrap()).await.unwrap();
    replica.propose(payload(0)).await.unwrap();
    assert_eq!(record.until_payloads(fill + 1).await.payloads[fill].1, payload(0));
    replica.shutdown().await.unwrap();
}
