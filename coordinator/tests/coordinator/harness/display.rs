//! Formats the coordinator's actions for comparison with a scenario.

use super::*;
use handfast_coordinator::{Branch, BranchView, KnownOutcome, RequestRefused, ResourceView, Response, TransactionView};

pub fn action(action: &Action) -> String {
    match action {
        Action::Propose { proposal: _, command } => format!("propose {}", command_text(command)),
        Action::Response { .. } => unreachable!("answers are shown with their request"),
        Action::Call { call: _, resource, request } => format!("call {}: {}", resource.name, call_text(request)),
        Action::RollbackLocal { id, reason, blame: Some(CountedBlame::Reject { .. }), .. } => {
            format!("roll back local {} and reject its messages: {reason}", id_text(*id))
        }
        Action::DelayLocal { id } => format!("delay local {}", id_text(*id)),
        Action::UndoLocal { id, rows } => format!("undo local sends of {}: {}", id_text(*id), rows_text(rows)),
        Action::LogLocks { id, .. } => format!("log locks {}", id_text(*id)),
        Action::HoldLocal { id } => format!("hold local {}", id_text(*id)),
        Action::CloseLocal { id, reason } => format!("close local {}: {reason}", id_text(*id)),
        Action::RollbackLocal { id, reason, .. } => {
            format!("roll back local {}: {reason}", id_text(*id))
        }
        Action::Note(note) => format!("log: {note}").replace(&long("1"), "T"),
        // Show only the barrier's number within its epoch.
        Action::Barrier { barrier } => format!("barrier {}", barrier & 0xFF_FFFF_FFFF),
    }
}

fn command_text(command: &Command) -> String {
    match command {
        Command::AddResource { resource } => format!("add {}", resource.name),
        Command::MoveResource { resource } => format!("move {} to {}", resource.name, resource.address),
        Command::Resolve { id, outcome, branches } => {
            format!("resolve {} {outcome}, branches [{}]", id_text(*id), names(branches))
        }
        Command::RemoveResource { name } => format!("remove {name}"),
        Command::Delegate { id, resource, branches, chain, send_rows } => {
            let chain = chain.map(|chain| format!(", in the chain of {}", id_text(chain))).unwrap_or_default();
            let rows = if send_rows.is_empty() { String::new() } else { format!(", send rows {send_rows:?}") };
            format!("delegate {} to {resource}, branches [{}]{chain}{rows}", id_text(*id), names(branches))
        }
        Command::Decide { id, branches } => {
            format!("decide {}, branches [{}]", id_text(*id), names(branches))
        }
        Command::Conclude { id, outcome, forced: Some(handfast_coordinator::Forced::WithoutRow) } => {
            format!("conclude {} {outcome} without a row", id_text(*id))
        }
        Command::Conclude { id, outcome, forced: Some(_) } => format!("conclude {} {outcome} by force", id_text(*id)),
        Command::Conclude { id, outcome, forced: None } => format!("conclude {} {outcome}", id_text(*id)),
        Command::Acknowledge { id, resource, heuristic: None } => format!("acknowledge {} at {resource}", id_text(*id)),
        Command::Acknowledge { id, resource, heuristic: Some(heuristic) } => {
            format!("acknowledge {} at {resource}: {heuristic}", id_text(*id))
        }
        Command::Forget { id } => format!("forget {}", id_text(*id)),
        Command::ForgetOutcomes { before } => format!("forget outcomes before {}", before.0),
        Command::CommitsLost { loss, .. } => format!("lost {}", loss.commits),
        Command::CommittedElsewhere { resource, .. } => format!("committed at a copy of {resource}"),
        Command::Verdict { resource, is_complete } => format!("log complete for {resource}: {is_complete}"),
        Command::TablesMissing { resource, .. } => format!("tables missing at {resource}"),
        Command::ConfirmLoss { resource, .. } => format!("confirm the loss at {resource}"),
        Command::MarkersCleared { resource, through } => {
            format!("markers of {resource} cleared through {}", id_text(*through))
        }
    }
}

fn names(branches: &[Branch]) -> String {
    branches.iter().map(|branch| branch.resource.as_str()).collect::<Vec<_>>().join(", ")
}

fn rows_text(rows: &std::collections::BTreeSet<u32>) -> String {
    rows.iter().map(u32::to_string).collect::<Vec<_>>().join(" ")
}

fn call_text(request: &ResourceRequest) -> String {
    match request {
        ResourceRequest::Attach { identity, adopt: false } => format!("attach in epoch {}", identity.epoch),
        ResourceRequest::Attach { identity, adopt: true } => format!("adopt in epoch {}", identity.epoch),
        ResourceRequest::Scan { .. } => "scan".to_owned(),
        ResourceRequest::Prepare { xid } => format!("prepare {}", xid_text(xid)),
        ResourceRequest::Commit { xid } => format!("commit {}", xid_text(xid)),
        ResourceRequest::CommitMany { commits } => {
            let each = commits.iter().map(|it| format!("{}{}", xid_text(&it.xid), if it.hold { " held" } else { "" }));
            format!("commit {}", each.collect::<Vec<_>>().join(", "))
        }
        ResourceRequest::Rollback { xid } => format!("rollback {}", xid_text(xid)),
        ResourceRequest::Abort { xid, cause } => match &cause.blame {
            Some(blame) => format!("rollback {}, counting {blame:?}", xid_text(xid)),
            None => format!("rollback {}", xid_text(xid)),
        },
        ResourceRequest::Fence { id } => format!("fence {}", id_text(*id)),
        ResourceRequest::FenceAll { ids } => format!("fence {}", ids_text(ids)),
        ResourceRequest::Inspect { ids, is_prompt: false } => format!("inspect {}", ids_text(ids)),
        ResourceRequest::Inspect { ids, is_prompt: true } => format!("inspect {} promptly", ids_text(ids)),
        ResourceRequest::Probe { probed, .. } => format!("probe {}", ids_text(probed)),
        ResourceRequest::ListMarkers { .. } => "list markers".to_owned(),
        ResourceRequest::CheckMarkers(check) => format!("check {} markers", check.ids.len()),
        ResourceRequest::ReadSendRows { rows } => {
            let each = rows.iter().map(|rows| format!("{} {:?}", id_text(rows.id), rows.numbers));
            format!("read send rows {}", each.collect::<Vec<_>>().join(", "))
        }
        ResourceRequest::UndoSends { xid, rows } => format!("undo sends of {}: {}", xid_text(xid), rows_text(rows)),
        ResourceRequest::ClearMarkers { through, .. } if through.sequence == u64::from(u32::MAX) => {
            format!("clear send rows through T{}.{}", through.incarnation.0, through.epoch)
        }
        ResourceRequest::ClearMarkers { from, through } => {
            format!("clear markers {} to {}", id_text(*from), id_text(*through))
        }
        ResourceRequest::Forget { xid } => format!("forget {}", xid_text(xid)),
    }
}

pub fn answer(answer: &Result<Response, RequestRefused>) -> String {
    match answer {
        Ok(Response::Done) => "done".to_owned(),
        Ok(Response::Begun { id, .. }) => format!("begun {}", id_text(*id)),
        Ok(Response::Enlisted(enlisted)) => format!("enlisted {}", xid_text(&enlisted.xid)),
        Ok(Response::Exported(_)) => "exported".to_owned(),
        Ok(Response::Joined { dependent, remaining, .. }) => format!("dependent {dependent}, {remaining:?} left"),
        Ok(Response::Go { .. }) => "go".to_owned(),
        Ok(Response::Lost(page)) => format!("lost {page:?}"),
        Ok(Response::Loss(view)) => format!("{view:?}"),
        Ok(Response::Anchors(resources)) => format!("{} anchors", resources.len()),
        Ok(Response::Opening(within)) => format!("opening, number {}", within.number),
        Ok(Response::MarkerOpen(_)) => "open".to_owned(),
        Ok(Response::Closing(within)) => format!("closing, number {}", within.number),
        Ok(Response::DatabaseOpen { resource, rolled_back: None }) => format!("undecided, and open at {resource}"),
        Ok(Response::DatabaseOpen { resource, rolled_back: Some(reason) }) => {
            format!("rolled back, and open at {resource}: {reason}")
        }
        Ok(Response::Outcome(known)) => known_text(known),
        Ok(Response::Unnotified { outcome, branches }) => {
            let branch =
                |branch: &BranchView| format!("{} ({})", branch.resource, branch.error.as_deref().unwrap_or("-"));
            format!("{outcome}, not told: {}", branches.iter().map(branch).collect::<Vec<_>>().join(", "))
        }
        Ok(Response::Resources(views)) => lines(views.iter().map(resource_text)),
        Ok(Response::Transactions(views)) => lines(views.iter().map(transaction_text)),
        Ok(Response::Transaction(view)) => lines(std::iter::once(transaction_text(view))),
        // Abbreviate ids, because their long form adds nothing here.
        Err(refused) => format!("refused: {refused}").replace(&long("1"), "T").replace(&long("2"), "F"),
    }
}

/// An id's text up to the epoch.
fn long(incarnation: &str) -> String {
    format!("{}-{incarnation:0>16}-", COORDINATOR.0.simple())
}

fn lines(views: impl Iterator<Item = String>) -> String {
    let shown: Vec<String> = views.collect();
    if shown.is_empty() { "none".to_owned() } else { format!("\n{}", shown.join("\n")) }
}

fn known_text(known: &KnownOutcome) -> String {
    match known {
        KnownOutcome::Committed => "committed".to_owned(),
        KnownOutcome::RolledBack(reason) => format!("rolled back: {reason}"),
        KnownOutcome::Heuristic(heuristic) => heuristic.to_string(),
        KnownOutcome::Undecided(state) => format!("undecided: {state:?}"),
        KnownOutcome::Forgotten => "forgotten".to_owned(),
    }
}

fn resource_text(view: &ResourceView) -> String {
    let attached = if view.attached { "attached" } else { "not attached" };
    let problem = view.problem.as_deref().unwrap_or("no problem");
    format!("  {} {attached}, {} in doubt; {problem}", view.resource.name, view.in_doubt)
}

fn transaction_text(view: &TransactionView) -> String {
    let outcome = view.outcome.map_or_else(|| "undecided".to_owned(), |outcome| outcome.to_string());
    let mut text =
        format!("  {} {:?}, {outcome}, {} s", id_text(view.id), view.state, view.age.map_or(0, |age| age.as_secs()));
    for branch in &view.branches {
        let error = branch.error.as_deref().map(|error| format!(" ({error})")).unwrap_or_default();
        text += &format!("\n    {}: {}{error}", branch.resource, branch.state);
    }
    if !view.suggestion.is_empty() {
        text += &format!("\n    {}", view.suggestion.replace(&long("1"), "T"));
    }
    text
}

fn id_text(id: GlobalId) -> String {
    let maker = if id.incarnation == INCARNATION { 'T' } else { 'F' };
    if id.sequence == u64::MAX {
        format!("{maker}{}.max", id.epoch)
    } else {
        format!("{maker}{}.{}", id.epoch, id.sequence)
    }
}

fn ids_text(ids: &[GlobalId]) -> String {
    ids.iter().map(|id| id_text(*id)).collect::<Vec<_>>().join(" ")
}

fn xid_text(xid: &Xid) -> String {
    let resource = String::from_utf8_lossy(xid.bqual.as_bytes()).into_owned();
    format!("{}@{resource}", id_text(GlobalId::try_from(xid).unwrap()))
}
