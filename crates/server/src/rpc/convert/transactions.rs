//! Transactions of the coordinator: their requests, responses and refusal codes.

use std::ops::Range;
use std::time::Duration;

use handfast_coordinator::{self as coordinator, EarlyMarker, KnownOutcome, Token, TransactionState, Votes};
use handfast_drivers::{AnchorSql, databases};
use handfast_protocol::marker::{Anchor, SEND_ROWS_MAX};
use handfast_protocol::{GlobalId, Heuristic, Outcome, Resource, ResourceName, RollbackReason, Timestamp};
use handfast_state_machine::Request;
use handfast_tls::sha256;
use handfast_wire::v1::enlist::Marker;
use handfast_wire::v1::refusal::Code;
use handfast_wire::v1::reply::Answer as Wire;
use handfast_wire::{Malformed, v1};

use super::script::{self, check_sql, within_sql};
use super::sending::new_messages;
use super::{PAGE_MAX, resources};

pub fn begin(wire: &v1::Begin) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::Begin { timeout: timeout_of(wire)? })
}

/// The timeout of a transaction that follows no other.
pub fn timeout_of(wire: &v1::Begin) -> Result<Duration, Malformed> {
    if wire.after.is_empty() { Ok(Duration::from_millis(wire.timeout_ms)) } else { Err(Malformed::ReceiveAhead) }
}

pub fn enlist(wire: v1::Enlist) -> Result<coordinator::Request, Malformed> {
    let (id, resource) = (wire.gtrid.parse()?, ResourceName::new(wire.resource)?);
    let marker = match Marker::try_from(wire.marker).map_err(|_| Malformed::Marker(wire.marker))? {
        Marker::Last => None,
        Marker::Joined => Some(EarlyMarker::Joined),
        Marker::Within => Some(EarlyMarker::Within),
    };
    let anchor = wire.anchor.map(|wire| anchor(&wire).filter(|_| marker == Some(EarlyMarker::Within)));
    let anchor = anchor.map(|read| read.ok_or(Malformed::Anchor)).transpose()?;
    Ok(match (marker, wire.dependent) {
        (Some(marker), dependent) => coordinator::Request::EnlistEarly { id, dependent, resource, marker, anchor },
        (None, 0) => coordinator::Request::Enlist { id, resource },
        (None, dependent) => coordinator::Request::EnlistAs { id, dependent, resource },
    })
}

fn anchor(v1::Anchor { slot, token }: &v1::Anchor) -> Option<Anchor> {
    let number = u128::from_str_radix(token, 16).ok().filter(|number| format!("{number:032x}") == *token)?;
    Some(Anchor { slot: *slot, token: number })
}

/// Draws the token's secret, because the state machine has no randomness.
pub fn export(wire: &v1::ExportTransaction) -> Result<coordinator::Request, Malformed> {
    let mut token = Token { id: wire.gtrid.parse()?, secret: Default::default() };
    getrandom::fill(&mut token.secret).expect("the system has supplied random bytes since the server started");
    Ok(coordinator::Request::Export { token })
}

pub fn join(wire: &v1::JoinTransaction) -> coordinator::Request {
    coordinator::Request::Join { token: Token::parse(&wire.token) }
}

pub fn finish(wire: v1::FinishDependent) -> Result<coordinator::Request, Malformed> {
    let prepared = votes(wire.prepared, None)?.prepared;
    Ok(coordinator::Request::Finish { id: wire.gtrid.parse()?, dependent: wire.dependent, prepared })
}

pub fn commit(wire: v1::Commit) -> Result<Request, Malformed> {
    let send_rows = wire.send_rows.into_iter().map(send_rows).collect::<Result<_, _>>()?;
    let (id, votes) = (wire.gtrid.parse()?, Votes { send_rows, ..votes(wire.prepared, wire.joining)? });
    if wire.messages.is_empty() {
        return Ok(Request::Coordinator(coordinator::Request::Commit { id, votes }));
    }
    Ok(Request::SendCommit { id, votes, messages: new_messages(wire.messages)? })
}

fn votes(prepared: Vec<String>, joining: Option<v1::Resource>) -> Result<Votes, Malformed> {
    let prepared = prepared.into_iter().map(ResourceName::new).collect::<Result<_, _>>()?;
    Ok(Votes { prepared, joining: joining.map(TryInto::try_into).transpose()?, send_rows: Vec::new() })
}

fn send_rows(v1::SendRows { resource, first, last }: v1::SendRows) -> Result<(ResourceName, Range<u32>), Malformed> {
    if first == 0 || first > last || last > SEND_ROWS_MAX {
        return Err(Malformed::SendRows(first, last));
    }
    Ok((ResourceName::new(resource)?, first..last + 1))
}

pub fn report_outcome(wire: &v1::ReportOutcome) -> Result<Request, Malformed> {
    let id = wire.gtrid.parse()?;
    if wire.committed && wire.ahead {
        return Ok(Request::ReportAhead { id });
    }
    let report = if wire.committed { coordinator::Report::Committed } else { coordinator::Report::Uncertain };
    Ok(Request::Coordinator(coordinator::Request::Report { id, report }))
}

pub fn rollback(wire: v1::Rollback) -> Result<Request, Malformed> {
    let (id, blame) = (wire.gtrid.parse()?, wire.blame.and_then(v1::Blame::counted));
    Ok(match (wire.ahead, wire.by_dependent) {
        (false, false) => Request::Rollback { id, blame },
        (_, by_dependent) => Request::RollbackAhead { id, blame, by_dependent },
    })
}

pub fn check_marker(wire: &v1::CheckMarker) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::CheckMarker { id: wire.gtrid.parse()?, probes: wire.probes })
}

pub fn outcome(wire: &v1::AskOutcome) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::Outcome { id: wire.gtrid.parse()?, wait: Duration::from_millis(wire.wait_ms) })
}

pub fn list(wire: &v1::ListTransactions) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::ListTransactions {
        in_doubt: wire.in_doubt,
        after: if wire.after.is_empty() { None } else { Some(wire.after.parse::<GlobalId>()?) },
        // Zero selects the largest page.
        limit: if wire.limit == 0 { PAGE_MAX } else { (wire.limit as usize).min(PAGE_MAX) },
    })
}

pub fn show(wire: &v1::ShowTransaction) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::ShowTransaction { id: wire.gtrid.parse()? })
}

pub fn resolve(wire: &v1::ResolveTransaction) -> Result<coordinator::Request, Malformed> {
    Ok(coordinator::Request::Resolve {
        id: wire.gtrid.parse()?,
        outcome: if wire.commit { Outcome::Committed } else { Outcome::RolledBack },
        force: wire.force,
    })
}

pub fn encode_response(response: coordinator::Response) -> Wire {
    use coordinator::Response;
    match response {
        Response::Done => Wire::Done(v1::Done::default()),
        Response::Begun { id, deadline } => Wire::Begun(encode_begun(id, deadline, false)),
        Response::Enlisted(enlisted) => Wire::Enlisted(script::enlisted(&enlisted, None)),
        Response::Opening(within) => Wire::Enlisted(script::opening(&within, None)),
        Response::Closing(within) => Wire::Go(v1::Go { verifies: false, sql: within_sql(&within).closing }),
        Response::MarkerOpen(within) => {
            let sql = within_sql(&within);
            Wire::MarkerOpen(v1::MarkerOpen { sql: if sql.needs_closing { sql.closing } else { Vec::new() } })
        }
        Response::Loss(_) | Response::Lost(_) => unreachable!("only the server asks for lost commits"),
        Response::Anchors(all) => Wire::Anchors(v1::Anchors { resources: all.iter().filter_map(anchor_sql).collect() }),
        Response::DatabaseOpen { resource, rolled_back } => Wire::Outcome(encode_open(&resource, rolled_back)),
        Response::Exported(token) => Wire::Exported(v1::Exported { token: token.to_string() }),
        Response::Joined { id, dependent, remaining } => Wire::JoinedTransaction(v1::JoinedTransaction {
            gtrid: id.to_string(),
            dependent,
            remaining_ms: milliseconds(remaining),
        }),
        Response::Go { verifies, probe, check } => {
            let probe =
                probe.as_deref().and_then(|(id, resource)| databases::of(resource.kind)?.join_probe(resource, *id));
            Wire::Go(v1::Go { verifies, sql: probe.into_iter().chain(check_sql(check.as_deref())).collect() })
        }
        Response::Outcome(outcome) => Wire::Outcome(encode_outcome(outcome)),
        Response::Unnotified { outcome, branches } => Wire::Outcome(encode_unnotified(outcome, branches)),
        Response::Resources(resources) => Wire::Resources(v1::Resources {
            resources: resources.into_iter().map(resources::encode_resource).collect(),
        }),
        Response::Transactions(transactions) => Wire::Transactions(v1::Transactions {
            transactions: transactions.into_iter().map(encode_transaction).collect(),
        }),
        Response::Transaction(view) => {
            Wire::Transactions(v1::Transactions { transactions: vec![encode_transaction(view)] })
        }
    }
}

pub fn encode_begun(id: GlobalId, deadline: Timestamp, held: bool) -> v1::Begun {
    v1::Begun { gtrid: id.to_string(), deadline_ms: deadline.0, held }
}

fn anchor_sql(resource: &Resource) -> Option<v1::AnchorSql> {
    let AnchorSql { set, unset } = databases::of(resource.kind)?.anchor_sql(resource);
    let digest = sha256(resource.name.as_str().as_bytes());
    Some(v1::AnchorSql { resource: hex::encode(digest), set, unset })
}

fn encode_open(resource: &ResourceName, rolled_back: Option<RollbackReason>) -> v1::TransactionOutcome {
    use v1::transaction_outcome::Kind;
    let open = format!("the application's transaction at {resource} is still open");
    let (kind, reason) = match rolled_back {
        Some(reason) => (Kind::RolledBack, format!("{reason}; its messages stay locked while {open}")),
        None => (Kind::Undecided, format!("{open}, and its commit decides; end it before the Handfast transaction")),
    };
    v1::TransactionOutcome { kind: kind.into(), reason, database_open: true, ..v1::TransactionOutcome::default() }
}

pub fn delayed(outcome: KnownOutcome) -> Wire {
    let blame = Some(Box::new(v1::Blame::outage(String::new())));
    Wire::Outcome(v1::TransactionOutcome { blame, delayed: true, ..encode_outcome(outcome) })
}

fn encode_outcome(outcome: KnownOutcome) -> v1::TransactionOutcome {
    use v1::transaction_outcome::Kind;
    let rows_stored = matches!(outcome, KnownOutcome::RolledBack(RollbackReason::RowsStored { .. }));
    let (kind, reason, heuristic): (Kind, String, Option<Heuristic>) = match outcome {
        KnownOutcome::Committed => (Kind::Committed, String::new(), None),
        KnownOutcome::RolledBack(reason) => (Kind::RolledBack, reason.to_string(), None),
        KnownOutcome::Heuristic(heuristic) => (Kind::Heuristic, heuristic.to_string(), Some(heuristic)),
        KnownOutcome::Undecided(state) => (Kind::Undecided, state_text(state).to_owned(), None),
        KnownOutcome::Forgotten => (Kind::Forgotten, String::new(), None),
    };
    let heuristic = v1::Heuristic::from(heuristic).into();
    v1::TransactionOutcome { kind: kind.into(), reason, heuristic, rows_stored, ..v1::TransactionOutcome::default() }
}

fn encode_unnotified(outcome: Outcome, branches: Vec<coordinator::BranchView>) -> v1::TransactionOutcome {
    use v1::transaction_outcome::Kind;
    let kind = match outcome {
        Outcome::Committed => Kind::Committed,
        Outcome::RolledBack => Kind::RolledBack,
    };
    v1::TransactionOutcome {
        kind: kind.into(),
        heuristic: v1::Heuristic::None.into(),
        untold: branches.into_iter().map(encode_branch).collect(),
        ..v1::TransactionOutcome::default()
    }
}

/// Returns the name that MSDTC uses for the state.
fn state_text(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Active => "active",
        TransactionState::Preparing => "preparing",
        TransactionState::InDoubt => "in-doubt",
        TransactionState::Committing => "committing",
        TransactionState::Aborting => "aborting",
        TransactionState::CannotNotify => "cannot-notify",
        TransactionState::Forced => "forced",
        TransactionState::Ended => "ended",
    }
}

fn encode_transaction(view: coordinator::TransactionView) -> v1::TransactionState {
    v1::TransactionState {
        gtrid: GlobalId::to_string(&view.id),
        state: state_text(view.state).to_owned(),
        outcome: view.outcome.map(|outcome| outcome.to_string()).unwrap_or_default(),
        began_at_ms: view.began_at.map(|at| at.0),
        age_ms: view.age.map(milliseconds),
        branches: view.branches.into_iter().map(encode_branch).collect(),
        suggestion: view.suggestion,
        foreign: None,
        steps: view.steps.into_iter().map(|step| v1::TransactionStep { at_ms: step.at.0, step: step.step }).collect(),
    }
}

fn encode_branch(view: coordinator::BranchView) -> v1::TransactionBranch {
    v1::TransactionBranch {
        resource: view.resource.as_str().to_owned(),
        state: view.state,
        error: view.error.unwrap_or_default(),
        heuristic: v1::Heuristic::from(view.heuristic).into(),
    }
}

pub fn milliseconds(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

pub fn refusal_code(refused: &coordinator::RequestRefused) -> Code {
    use coordinator::RequestRefused;
    match refused {
        RequestRefused::NotActive { .. } | RequestRefused::OtherSession { .. } => Code::TransactionNotActive,
        RequestRefused::RolledBack { .. } => Code::RolledBack,
        RequestRefused::CommitInProgress { .. } => Code::CommitUnderWay,
        RequestRefused::TokenInvalid => Code::TokenInvalid,
        RequestRefused::MarkerAbsent { .. } => Code::MarkerAbsent,
        RequestRefused::DatabaseOpen { .. } => Code::InDoubt,
        RequestRefused::WithinOfDependent { .. }
        | RequestRefused::NotForWithin { .. }
        | RequestRefused::SchemaNotForWithin { .. }
        | RequestRefused::JoinedAndWithin { .. }
        | RequestRefused::AfterPrepare { .. }
        | RequestRefused::NotCheckable { .. }
        | RequestRefused::CannotFollow { .. }
        | RequestRefused::NotInChain { .. }
        | RequestRefused::OutOfTurn { .. }
        | RequestRefused::NotOwner { .. }
        | RequestRefused::LastResourceOfDependent { .. }
        | RequestRefused::OtherParty { .. } => Code::Invalid,
        RequestRefused::TooManyTokens { .. } => Code::TooLarge,
        RequestRefused::UnknownResource { .. } => Code::NotFound,
        RequestRefused::NotAttached { .. }
        | RequestRefused::Ahead { .. }
        | RequestRefused::BeingChanged { .. }
        | RequestRefused::OtherResource { .. }
        | RequestRefused::Incomplete { .. }
        | RequestRefused::Overtaken { .. } => Code::Resource,
        RequestRefused::SecondLastResource { .. }
        | RequestRefused::NotPrepared { .. }
        | RequestRefused::NotEnlisted { .. }
        | RequestRefused::NotDelegated { .. }
        | RequestRefused::NeedsForce { .. }
        | RequestRefused::LossTooOld { .. }
        | RequestRefused::NotInDoubt { .. } => Code::Invalid,
        RequestRefused::TooManyBranches { .. } | RequestRefused::TextTooLong { .. } => Code::TooLarge,
        RequestRefused::TooManyMarkers { .. }
        | RequestRefused::TooManyTransactions { .. }
        | RequestRefused::TooManyWaiting { .. } => Code::TooMuch,
        RequestRefused::DatabaseDisagrees { .. } => Code::DatabaseDisagrees,
        RequestRefused::DatabaseUnavailable { .. } => Code::Resource,
        RequestRefused::Refused(refused) => command_refusal_code(refused),
        RequestRefused::Unknown => Code::Unknown,
    }
}

fn command_refusal_code(refused: &coordinator::Refused) -> Code {
    use coordinator::Refused;
    match refused {
        Refused::UnknownResource { .. } | Refused::UnknownTransaction { .. } => Code::NotFound,
        Refused::ResourceInDoubt { .. } => Code::InDoubt,
        Refused::TooManyResources { .. }
        | Refused::OtherwiseDecided { .. }
        | Refused::EpochEnded { .. }
        | Refused::NothingToForget { .. }
        | Refused::NoLoss { .. }
        | Refused::LossChanged { .. }
        | Refused::Undecided { .. }
        | Refused::UnknownBranch { .. }
        | Refused::TooManyBranches { .. }
        | Refused::NoSpace { .. }
        | Refused::LocalBranch { .. } => Code::Invalid,
    }
}
