//! Parses the commands of a scenario.

use super::*;
use handfast_coordinator::{EarlyMarker, Token};
use handfast_protocol::marker::{Anchor, send_row};
use handfast_protocol::{CommitResult, Heuristic, MarkerState, PasswordPolicy, PrepareVote, SendRows};

pub fn request(words: &[&str]) -> Option<Request> {
    Some(match words {
        ["begin"] => Request::Begin { timeout: Duration::ZERO },
        ["begin", timeout] => Request::Begin { timeout: duration(timeout) },
        ["enlist", transaction, resource] => Request::Enlist { id: id(transaction), resource: name(resource) },
        ["enlist", transaction, resource, marker @ ("within" | "joined"), dependent @ ..] => Request::EnlistEarly {
            id: id(transaction),
            dependent: dependent.last().map_or(0, |number| number.parse().unwrap()),
            resource: name(resource),
            marker: if *marker == "within" { EarlyMarker::Within } else { EarlyMarker::Joined },
            anchor: None,
        },
        ["enlist", transaction, resource, "anchored"] => Request::EnlistEarly {
            id: id(transaction),
            dependent: 0,
            resource: name(resource),
            marker: EarlyMarker::Within,
            anchor: Some(Anchor { slot: 1, token: 7 }),
        },
        [commit @ .., "rows", resource, numbers] => {
            let Request::Commit { id, mut votes } = request(commit)? else { return None };
            let (first, end) = numbers.split_once("..")?;
            votes.send_rows.push((name(resource), first.parse().unwrap()..end.parse().unwrap()));
            Request::Commit { id, votes }
        }
        ["commit", transaction] => Request::Commit { id: id(transaction), votes: Votes::default() },
        ["commit", transaction, "prepared", names @ ..] => {
            let prepared = names.iter().map(|text| name(text)).collect();
            Request::Commit { id: id(transaction), votes: Votes { prepared, ..Votes::default() } }
        }
        ["commit", transaction, "joining", resource, kind] => {
            let joining = Some(resource_of(resource, kind));
            Request::Commit {
                id: id(transaction),
                votes: Votes { prepared: Vec::new(), joining, send_rows: Vec::new() },
            }
        }
        ["export", transaction, secret] => Request::Export { token: token(transaction, secret) },
        ["join", transaction, secret] => Request::Join { token: Some(token(transaction, secret)) },
        ["enlist", transaction, resource, "as", dependent] => {
            Request::EnlistAs { id: id(transaction), dependent: dependent.parse().unwrap(), resource: name(resource) }
        }
        ["finish", transaction, dependent, prepared @ ..] => {
            let prepared = prepared.iter().map(|text| name(text)).collect();
            Request::Finish { id: id(transaction), dependent: dependent.parse().unwrap(), prepared }
        }
        ["report", transaction, "committed"] => Request::Report { id: id(transaction), report: Report::Committed },
        ["report", transaction, "uncertain"] => Request::Report { id: id(transaction), report: Report::Uncertain },
        ["check", transaction] => Request::CheckMarker { id: id(transaction), probes: false },
        ["check", transaction, "probing"] => Request::CheckMarker { id: id(transaction), probes: true },
        ["rollback", transaction] => Request::Rollback { id: id(transaction) },
        ["outcome", transaction] => Request::Outcome { id: id(transaction), wait: Duration::ZERO },
        ["outcome", transaction, "wait", wait] => Request::Outcome { id: id(transaction), wait: duration(wait) },
        ["add", resource, kind] => Request::AddResource { resource: resource_of(resource, kind) },
        ["add", resource, kind, "at", address] => Request::AddResource {
            resource: Resource { address: (*address).to_owned(), ..resource_of(resource, kind) },
        },
        ["remove", resource] => Request::RemoveResource { name: name(resource) },
        ["resources"] => Request::ListResources,
        ["adopt", resource] => Request::Adopt { name: name(resource), if_complete: false },
        ["list"] => Request::ListTransactions { in_doubt: false, after: None, limit: 10 },
        ["list", "in-doubt"] => Request::ListTransactions { in_doubt: true, after: None, limit: 10 },
        ["show", transaction] => Request::ShowTransaction { id: id(transaction) },
        ["resolve", transaction, to] => resolve(transaction, to, false),
        ["resolve", transaction, to, "force"] => resolve(transaction, to, true),
        ["forget", transaction] => Request::Forget { id: id(transaction) },
        _ => return None,
    })
}

/// `rollback T1.1` with `ahead`, `blaming`, `rejecting` or `dependent`, which are not plain requests.
pub fn rollback(caller: Caller, words: &[&str]) -> Option<Event> {
    let ["rollback", transaction, how] = words else { return None };
    let error = "the body failed".to_owned();
    let (blame, asker) = match *how {
        "ahead" => (None, handfast_coordinator::Asker::Ahead),
        "blaming" => (Some(CountedBlame::Message { error }), handfast_coordinator::Asker::Waiting),
        "rejecting" => (Some(CountedBlame::Reject { error }), handfast_coordinator::Asker::Waiting),
        "dependent" => (None, handfast_coordinator::Asker::Dependent),
        _ => return None,
    };
    Some(Event::Rollback { caller, id: id(transaction), blame, asker })
}

fn token(transaction: &str, secret: &str) -> Token {
    Token { id: id(transaction), secret: [secret.parse().unwrap(); 16] }
}

fn resolve(transaction: &str, to: &str, force: bool) -> Request {
    Request::Resolve { id: id(transaction), outcome: outcome(to), force }
}

fn resource_of(text: &str, kind: &str) -> Resource {
    Resource {
        name: name(text),
        kind: kind.parse().expect("a kind of resource"),
        address: format!("at {text}"),
        // `ledger` and `ledger-2` are names of one database.
        id: Uuid::from_u128(text.bytes().take_while(|byte| *byte != b'-').map(u128::from).sum()),
        schema: String::new(),
        foreign_keys: false,
        passwords: PasswordPolicy::Bound,
    }
}

/// Whether the response is valid for the request.
pub fn fits(req: &ResourceRequest, response: &str) -> bool {
    match req {
        ResourceRequest::Attach { .. } => {
            matches!(response, "attached" | "ahead" | "unknown-coordinator" | "unreachable" | "wrong-resource")
        }
        ResourceRequest::Scan { .. } => response == "scanned",
        ResourceRequest::ReadSendRows { .. } => matches!(response, "read" | "unreachable"),
        ResourceRequest::CommitMany { .. } if matches!(response, "held" | "deferred") => true,
        ResourceRequest::Prepare { .. } => matches!(response, "voted" | "unreachable" | "timed-out" | "refused"),
        ResourceRequest::Commit { .. }
        | ResourceRequest::CommitMany { .. }
        | ResourceRequest::Rollback { .. }
        | ResourceRequest::Abort { .. } => {
            matches!(response, "done" | "heuristic" | "unreachable" | "timed-out" | "refused")
        }
        ResourceRequest::Inspect { .. } | ResourceRequest::Probe { .. } => {
            matches!(response, "found" | "unreachable" | "timed-out")
        }
        ResourceRequest::Fence { .. } | ResourceRequest::FenceAll { .. } => {
            matches!(response, "fenced" | "unreachable" | "timed-out" | "refused" | "wrong-resource")
        }
        ResourceRequest::ClearMarkers { .. }
        | ResourceRequest::CheckMarkers(_)
        | ResourceRequest::ListMarkers { .. }
        | ResourceRequest::UndoSends { .. }
        | ResourceRequest::Forget { .. } => {
            matches!(response, "done" | "unreachable")
        }
    }
}

pub fn is_about(req: &ResourceRequest, transaction: &str) -> bool {
    let of = |xid: &Xid| GlobalId::try_from(xid) == Ok(id(transaction));
    match req {
        ResourceRequest::Prepare { xid }
        | ResourceRequest::Commit { xid }
        | ResourceRequest::Rollback { xid }
        | ResourceRequest::Abort { xid, .. }
        | ResourceRequest::UndoSends { xid, .. }
        | ResourceRequest::Forget { xid } => of(xid),
        ResourceRequest::ReadSendRows { rows } => rows.iter().any(|rows| rows.id == id(transaction)),
        ResourceRequest::CommitMany { commits } => commits.iter().any(|commit| of(&commit.xid)),
        ResourceRequest::Fence { id: fenced } => *fenced == id(transaction),
        ResourceRequest::Inspect { ids, .. }
        | ResourceRequest::Probe { ids, .. }
        | ResourceRequest::FenceAll { ids } => ids.contains(&id(transaction)),
        ResourceRequest::Attach { .. }
        | ResourceRequest::Scan { .. }
        | ResourceRequest::ClearMarkers { .. }
        | ResourceRequest::ListMarkers { .. }
        | ResourceRequest::CheckMarkers(_) => false,
    }
}

pub fn told(resource: &ResourceName, req: &ResourceRequest, words: &[&str]) -> Result<ResourceResponse, CallFailed> {
    let resource = resource.clone();
    Ok(match words {
        ["attached"] => ResourceResponse::Attached { slots: None },
        ["attached", "slots", slots] => ResourceResponse::Attached { slots: Some(slots.parse().unwrap()) },
        ["ahead", "epoch", epoch] => {
            let epoch = epoch.parse().unwrap();
            ResourceResponse::Ahead { found: Identity { coordinator: COORDINATOR, incarnation: INCARNATION, epoch } }
        }
        ["ahead", "incarnation"] => ResourceResponse::Ahead {
            found: Identity { coordinator: COORDINATOR, incarnation: OTHER_INCARNATION, epoch: 1 },
        },
        ["unknown-coordinator"] => ResourceResponse::UnknownCoordinator,
        ["scanned", xids @ ..] => ResourceResponse::Scanned(xids.iter().map(|text| xid(text)).collect()),
        ["read", "nothing"] => ResourceResponse::Listed(Vec::new()),
        ["read", "all", but @ ..] if let ResourceRequest::ReadSendRows { rows } = req => {
            let numbers = || but.iter().skip(1).map(|number| number.parse().unwrap());
            let is_undone = |key: &GlobalId| rows.iter().any(|of| numbers().any(|it| send_row(of.id, it) == *key));
            ResourceResponse::Listed(SendRows::keys(rows).into_iter().filter(|key| !is_undone(key)).collect())
        }
        ["voted", "commit"] => ResourceResponse::Voted(PrepareVote::Commit),
        ["voted", "read-only"] => ResourceResponse::Voted(PrepareVote::ReadOnly),
        ["voted", "rollback"] => ResourceResponse::Voted(PrepareVote::Rollback),
        ["voted", "unable"] => ResourceResponse::Unable,
        ["done" | "held" | "deferred" | "heuristic", ..] if matches!(req, ResourceRequest::CommitMany { .. }) => {
            ResourceResponse::Committed(words.iter().filter_map(|word| commit_result(word)).collect())
        }
        ["done"] => ResourceResponse::Done,
        ["found", states @ ..] => ResourceResponse::Inspected(states.iter().map(|word| marker_state(word)).collect()),
        ["fenced", outcomes @ ..] if matches!(req, ResourceRequest::FenceAll { .. }) => {
            ResourceResponse::FencedAll(outcomes.iter().map(|word| outcome(word)).collect())
        }
        ["fenced", to] => ResourceResponse::Fenced(outcome(to)),
        ["heuristic", "commit"] => ResourceResponse::Heuristic(Heuristic::Commit),
        ["heuristic", "rollback"] => ResourceResponse::Heuristic(Heuristic::Rollback),
        ["heuristic", "hazard"] => ResourceResponse::Heuristic(Heuristic::Hazard),
        ["unreachable"] => {
            return Err(CallFailed::Unreachable { resource, cause: "it is down".to_owned() });
        }
        ["timed-out"] => return Err(CallFailed::TimedOut { resource }),
        ["refused"] => {
            return Err(CallFailed::Refused { resource, cause: "permission denied".to_owned() });
        }
        ["wrong-resource"] => {
            let expected = Uuid::from_u128(7);
            return Err(CallFailed::WrongResource { resource, expected, found: None });
        }
        other => panic!("no such answer: {other:?}"),
    })
}

fn commit_result(word: &str) -> Option<CommitResult> {
    Some(match word {
        "done" => CommitResult::Done,
        "held" => CommitResult::Held,
        "deferred" => CommitResult::Deferred,
        "heuristic" => return None,
        "commit" => CommitResult::Heuristic(Heuristic::Commit),
        "rollback" => CommitResult::Heuristic(Heuristic::Rollback),
        "hazard" => CommitResult::Heuristic(Heuristic::Hazard),
        other => panic!("no such result of a commit: {other}"),
    })
}

fn marker_state(word: &str) -> MarkerState {
    match word {
        "open" => MarkerState::Open,
        "stored" => MarkerState::Stored,
        "absent" => MarkerState::Absent,
        other => panic!("no such state of a marker: {other}"),
    }
}

fn outcome(word: &str) -> Outcome {
    match word {
        "commit" | "committed" => Outcome::Committed,
        "rollback" | "rolled-back" => Outcome::RolledBack,
        other => panic!("no such outcome: {other}"),
    }
}

/// `T1.2`: epoch 1, sequence 2. `F1.2`: the same of another incarnation.
pub fn id(text: &str) -> GlobalId {
    let (incarnation, rest) = match text.split_at(1) {
        ("T", rest) => (INCARNATION, rest),
        ("F", rest) => (OTHER_INCARNATION, rest),
        _ => panic!("no transaction: {text}"),
    };
    let (epoch, sequence) = rest.split_once('.').expect("epoch and sequence");
    let (epoch, sequence) = (epoch.parse().unwrap(), sequence.parse().unwrap());
    GlobalId { coordinator: COORDINATOR, incarnation, epoch, sequence }
}

fn xid(text: &str) -> Xid {
    let (transaction, resource) = text.split_once('@').expect("transaction@resource");
    id(transaction).branch(name(resource).bqual())
}

fn name(text: &str) -> ResourceName {
    ResourceName::new(text).unwrap()
}

pub fn connection(text: &str) -> ConnectionId {
    ConnectionId(text.strip_prefix('C').unwrap().parse().unwrap())
}

pub fn duration(text: &str) -> Duration {
    match (text.strip_suffix("ms"), text.strip_suffix('s'), text.strip_suffix('h')) {
        (Some(millis), _, _) => Duration::from_millis(millis.parse().unwrap()),
        (None, Some(seconds), _) => Duration::from_secs(seconds.parse().unwrap()),
        (None, None, Some(hours)) => Duration::from_secs(3600 * hours.parse::<u64>().unwrap()),
        (None, None, None) => panic!("no time: {text}"),
    }
}
