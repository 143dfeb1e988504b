//! Serialization of commands. A variant is stored by its index, so new variants go at the end.

use std::ops::Range;

use handfast_protocol::{GlobalId, Timestamp};
use serde::{Deserialize, Serialize};

use super::history::LossForm;
use super::record::{ResourceRecord, ResourceRecordV2, ResourceRecordV3};
use super::{
    CommandUnreadable, IdForm, RecordUnreadable, VERSION, decode, encode, heuristic, heuristic_number, name, outcome,
    outcome_number,
};
use crate::state::Loss;
use crate::{Branch, Command, Forced, Resource};

#[derive(Debug, Serialize, Deserialize)]
enum CommandForm {
    AddResource {
        name: String,
        resource: ResourceRecord,
    },
    RemoveResource {
        name: String,
    },
    Delegate {
        id: IdForm,
        resource: String,
        branches: Vec<String>,
    },
    Decide {
        id: IdForm,
        branches: Vec<String>,
    },
    Conclude {
        id: IdForm,
        outcome: u8,
        forced: bool,
    },
    Acknowledge {
        id: IdForm,
        resource: String,
        heuristic: Option<u8>,
    },
    Forget {
        id: IdForm,
    },
    ForgetOutcomes {
        before: u64,
    },
    MarkersCleared {
        resource: String,
        through: IdForm,
    },
    /// The format of feature level 2.
    AddResourceV2 {
        name: String,
        resource: ResourceRecordV2,
    },
    /// From feature level 14, like the next.
    CommitsLost {
        series: u64,
        loss: LossForm,
    },
    ConfirmLoss {
        resource: String,
        loss: LossForm,
    },
    /// Since feature level 14.
    MoveResource {
        name: String,
        resource: ResourceRecordV2,
    },
    /// Since feature level 14.
    Resolve {
        id: IdForm,
        outcome: u8,
        branches: Vec<String>,
    },
    /// Since feature level 16. The chain's id differs from `id` only in its sequence number.
    DelegateInChain {
        id: IdForm,
        resource: String,
        branches: Vec<String>,
        chain: u64,
    },
    /// Since feature level 24, like the next.
    TablesMissing {
        resource: String,
        through: IdForm,
        recreates: bool,
    },
    CommitsLostWithGaps {
        series: u64,
        loss: LossForm,
        kept: Vec<Range<u64>>,
    },
    /// Since feature level 27.
    CommittedElsewhere {
        resource: String,
        id: IdForm,
    },
    /// Since feature level 29.
    Verdict {
        resource: String,
        is_complete: bool,
    },
    /// Since feature level 34.
    ConcludeWithoutRow {
        id: IdForm,
        outcome: u8,
    },
    /// Since feature level 34, like the next.
    AddResourceV3 {
        name: String,
        resource: ResourceRecordV3,
    },
    MoveResourceV3 {
        name: String,
        resource: ResourceRecordV3,
    },
    /// Since feature level 37.
    DelegateWithSendRows {
        id: IdForm,
        resource: String,
        branches: Vec<String>,
        chain: Option<u64>,
        send_rows: std::ops::Range<u32>,
    },
}

/// Appends the serialized form of `command`.
pub fn encode_command(command: &Command, into: &mut Vec<u8>) {
    encode(&to_form(command), into);
}

/// Reads what [`encode_command`] wrote.
pub fn decode_command(bytes: &[u8]) -> Result<Command, CommandUnreadable> {
    decode(bytes).and_then(from_form).map_err(|cause| match cause {
        RecordUnreadable::Version { version } => CommandUnreadable::Version { version, newest: VERSION },
        RecordUnreadable::Empty | RecordUnreadable::Malformed(_) => {
            CommandUnreadable::Malformed { cause: cause.to_string() }
        }
    })
}

fn to_form(command: &Command) -> CommandForm {
    match command {
        Command::AddResource { resource } => add_resource(resource),
        Command::MoveResource { resource } => move_resource(resource),
        Command::Resolve { id, outcome, branches } => {
            CommandForm::Resolve { id: (*id).into(), outcome: outcome_number(*outcome), branches: names_of(branches) }
        }
        Command::RemoveResource { name } => CommandForm::RemoveResource { name: name.to_string() },
        Command::Delegate { id, resource, branches, chain, send_rows } => {
            let (id, resource, branches) = ((*id).into(), resource.to_string(), names_of(branches));
            match chain {
                _ if !send_rows.is_empty() => {
                    let (chain, send_rows) = (chain.map(|chain| chain.sequence), send_rows.clone());
                    CommandForm::DelegateWithSendRows { id, resource, branches, chain, send_rows }
                }
                Some(chain) => CommandForm::DelegateInChain { id, resource, branches, chain: chain.sequence },
                None => CommandForm::Delegate { id, resource, branches },
            }
        }
        Command::Decide { id, branches } => CommandForm::Decide { id: (*id).into(), branches: names_of(branches) },
        Command::Conclude { id, outcome, forced: Some(Forced::WithoutRow) } => {
            CommandForm::ConcludeWithoutRow { id: (*id).into(), outcome: outcome_number(*outcome) }
        }
        Command::Conclude { id, outcome, forced } => {
            CommandForm::Conclude { id: (*id).into(), outcome: outcome_number(*outcome), forced: forced.is_some() }
        }
        Command::Acknowledge { id, resource, heuristic } => CommandForm::Acknowledge {
            id: (*id).into(),
            resource: resource.to_string(),
            heuristic: heuristic.map(heuristic_number),
        },
        Command::Forget { id } => CommandForm::Forget { id: (*id).into() },
        Command::ForgetOutcomes { before } => CommandForm::ForgetOutcomes { before: before.0 },
        Command::CommittedElsewhere { resource, id } => {
            CommandForm::CommittedElsewhere { resource: resource.to_string(), id: (*id).into() }
        }
        Command::Verdict { resource, is_complete } => {
            CommandForm::Verdict { resource: resource.to_string(), is_complete: *is_complete }
        }
        Command::TablesMissing { resource, through, recreates } => CommandForm::TablesMissing {
            resource: resource.to_string(),
            through: (*through).into(),
            recreates: *recreates,
        },
        Command::CommitsLost { series, loss } if !loss.kept.is_empty() => {
            CommandForm::CommitsLostWithGaps { series: *series, loss: loss.into(), kept: loss.kept.clone() }
        }
        Command::CommitsLost { series, loss } => CommandForm::CommitsLost { series: *series, loss: loss.into() },
        Command::ConfirmLoss { resource, loss } => {
            CommandForm::ConfirmLoss { resource: resource.to_string(), loss: loss.into() }
        }
        Command::MarkersCleared { resource, through } => {
            CommandForm::MarkersCleared { resource: resource.to_string(), through: (*through).into() }
        }
    }
}

fn from_form(form: CommandForm) -> Result<Command, RecordUnreadable> {
    Ok(match form {
        CommandForm::AddResource { name: text, resource } => {
            Command::AddResource { resource: resource.resource(name(text)?)? }
        }
        CommandForm::AddResourceV2 { name: text, resource } => {
            Command::AddResource { resource: resource.resource(name(text)?)? }
        }
        CommandForm::AddResourceV3 { name: text, resource } => {
            Command::AddResource { resource: resource.resource(name(text)?)? }
        }
        CommandForm::MoveResourceV3 { name: text, resource } => {
            Command::MoveResource { resource: resource.resource(name(text)?)? }
        }
        CommandForm::MoveResource { name: text, resource } => {
            Command::MoveResource { resource: resource.resource(name(text)?)? }
        }
        CommandForm::Resolve { id, outcome: number, branches } => {
            Command::Resolve { id: id.into(), outcome: outcome(number)?, branches: branches_named(branches)? }
        }
        CommandForm::RemoveResource { name: text } => Command::RemoveResource { name: name(text)? },
        CommandForm::Delegate { id, resource, branches } => Command::Delegate {
            id: id.into(),
            resource: name(resource)?,
            branches: branches_named(branches)?,
            chain: None,
            send_rows: 0..0,
        },
        CommandForm::DelegateInChain { id, resource, branches, chain: sequence } => {
            let id = GlobalId::from(id);
            let chain = Some(GlobalId { sequence, ..id });
            Command::Delegate {
                id,
                resource: name(resource)?,
                branches: branches_named(branches)?,
                chain,
                send_rows: 0..0,
            }
        }
        CommandForm::DelegateWithSendRows { id, resource, branches, chain, send_rows } => {
            let id = GlobalId::from(id);
            let chain = chain.map(|sequence| GlobalId { sequence, ..id });
            Command::Delegate { id, resource: name(resource)?, branches: branches_named(branches)?, chain, send_rows }
        }
        CommandForm::Decide { id, branches } => Command::Decide { id: id.into(), branches: branches_named(branches)? },
        CommandForm::Conclude { id, outcome: number, forced } => Command::Conclude {
            id: id.into(),
            outcome: outcome(number)?,
            forced: forced.then_some(Forced::Unreachable),
        },
        CommandForm::ConcludeWithoutRow { id, outcome: number } => {
            Command::Conclude { id: id.into(), outcome: outcome(number)?, forced: Some(Forced::WithoutRow) }
        }
        CommandForm::Acknowledge { id, resource, heuristic: number } => Command::Acknowledge {
            id: id.into(),
            resource: name(resource)?,
            heuristic: number.map(heuristic).transpose()?,
        },
        CommandForm::Forget { id } => Command::Forget { id: id.into() },
        CommandForm::ForgetOutcomes { before } => Command::ForgetOutcomes { before: Timestamp(before) },
        CommandForm::CommittedElsewhere { resource, id } => {
            Command::CommittedElsewhere { resource: name(resource)?, id: id.into() }
        }
        CommandForm::Verdict { resource, is_complete } => Command::Verdict { resource: name(resource)?, is_complete },
        CommandForm::TablesMissing { resource, through, recreates } => {
            Command::TablesMissing { resource: name(resource)?, through: through.into(), recreates }
        }
        CommandForm::CommitsLostWithGaps { series, loss, kept } => {
            Command::CommitsLost { series, loss: Loss { kept, ..loss.into() } }
        }
        CommandForm::CommitsLost { series, loss } => Command::CommitsLost { series, loss: loss.into() },
        CommandForm::ConfirmLoss { resource, loss } => {
            Command::ConfirmLoss { resource: name(resource)?, loss: loss.into() }
        }
        CommandForm::MarkersCleared { resource, through } => {
            Command::MarkersCleared { resource: name(resource)?, through: through.into() }
        }
    })
}

fn add_resource(resource: &Resource) -> CommandForm {
    let name = resource.name.to_string();
    if let Some(resource) = ResourceRecordV3::if_needed(resource, None) {
        return CommandForm::AddResourceV3 { name, resource };
    }
    match ResourceRecordV2::if_needed(resource, None) {
        Some(resource) => CommandForm::AddResourceV2 { name, resource },
        None => CommandForm::AddResource { name, resource: ResourceRecord::new(resource, None) },
    }
}

fn move_resource(resource: &Resource) -> CommandForm {
    let name = resource.name.to_string();
    match ResourceRecordV3::if_needed(resource, None) {
        Some(resource) => CommandForm::MoveResourceV3 { name, resource },
        None => CommandForm::MoveResource { name, resource: ResourceRecordV2::new(resource, None) },
    }
}

fn names_of(branches: &[Branch]) -> Vec<String> {
    branches.iter().map(|branch| branch.resource.to_string()).collect()
}

fn branches_named(names: Vec<String>) -> Result<Vec<Branch>, RecordUnreadable> {
    names.into_iter().map(|text| Ok(Branch { resource: name(text)? })).collect()
}
