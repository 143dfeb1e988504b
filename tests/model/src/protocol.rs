//! Implements Stateright's `Model`: the enabled actions of a state and the transition for each.

use stateright::{Model, Property};

use crate::action::{Action, DeposedStep, Party};
use crate::branch::abandon;
use crate::client::give_back;
use crate::impostor::IMPOSTOR_MESSAGES;
use crate::state::{
    Branch, BranchMessage, Client, Coordinator, EPOCHS_MAX, History, LastResource, Log, Message, Mode, Network, Record,
    SLOTS_MAX, Slot, Slots, State, TransactionMessage,
};
use crate::{Configuration, Mutant, properties};

/// The protocol. All parties keep it, except for one mutant if there is one.
#[derive(Debug, Clone, Copy)]
pub struct Protocol {
    pub configuration: Configuration,
    pub mutant: Option<Mutant>,
}

impl Protocol {
    pub fn new(configuration: Configuration) -> Protocol {
        assert!(configuration.leaderships() <= EPOCHS_MAX, "an entry has room for that many epochs");
        Protocol { configuration, mutant: None }
    }

    pub fn with(mutant: Mutant) -> Protocol {
        Protocol { mutant: Some(mutant), ..Protocol::new(mutant.configuration()) }
    }

    pub(crate) fn has_mutant(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// The transaction has begun, and its work is done at every resource.
    pub(crate) fn begun(&self) -> State {
        State {
            network: Network::default(),
            log: Log::new(),
            client: Client::Working,
            coordinator: Coordinator::of_first_epoch(),
            deposed: None,
            branches: [Branch::Working; SLOTS_MAX as usize],
            down: Slots::default(),
            last: LastResource::with_work(self.configuration.last),
            last_is_down: false,
            queue_is_gone: false,
            history: History::default(),
            crashes_left: self.configuration.crashes,
            leader_changes_left: self.configuration.leader_changes,
        }
    }

    /// Whether the receiver of the message is up and can take it now.
    pub(crate) fn accepts(&self, state: &State, message: Message) -> bool {
        match self.receiver(message) {
            Party::Coordinator => self.coordinator_accepts(state, message),
            Party::Client => state.client != Client::Down,
            Party::Resource(slot) => !state.down.has(slot) && !state.branch(slot).is_writing(),
            Party::LastResource => !state.last_is_down,
        }
    }

    fn receiver(&self, message: Message) -> Party {
        match message {
            Message::Of(BranchMessage::Prepare | BranchMessage::Commit | BranchMessage::Rollback, slot) => {
                Party::Resource(slot)
            }
            Message::Of(..) if self.votes_to_client(message) => Party::Client,
            Message::Of(..) => Party::Coordinator,
            Message::Whole(kind) => match kind {
                TransactionMessage::CommitRequest
                | TransactionMessage::RollbackRequest
                | TransactionMessage::ReportCommitted
                | TransactionMessage::ReportUncertain
                | TransactionMessage::OutcomeRequest
                | TransactionMessage::FencedCommitted
                | TransactionMessage::FencedRolledBack
                | TransactionMessage::OnePhaseCommitted
                | TransactionMessage::OnePhaseRolledBack
                | TransactionMessage::OnePhaseNotKnown => Party::Coordinator,
                TransactionMessage::Go
                | TransactionMessage::OutcomeCommitted
                | TransactionMessage::OutcomeRolledBack
                | TransactionMessage::OutcomeForgotten
                | TransactionMessage::OutcomeUnknown
                | TransactionMessage::RowCommitted
                | TransactionMessage::RowRefused => Party::Client,
                TransactionMessage::CommitRow | TransactionMessage::Fence => Party::LastResource,
                TransactionMessage::CommitOnePhase => Party::Resource(Slot(0)),
            },
        }
    }

    fn deliver(&self, state: &mut State, message: Message) {
        match (self.receiver(message), message) {
            (Party::Resource(slot), Message::Of(kind, _)) => self.branch_receives(state, kind, slot),
            (Party::Resource(slot), Message::Whole(_)) => self.commit_one_phase(state, slot),
            (Party::LastResource, Message::Whole(TransactionMessage::Fence)) => self.fence(state),
            (Party::LastResource, _) => self.commit_row(state),
            (Party::Coordinator, _) => self.coordinator_receives(state, message),
            (Party::Client, _) => self.client_receives(state, message),
        }
    }

    pub(crate) fn act(&self, state: &mut State, action: Action) {
        match action {
            Action::Deliver(message) => self.deliver(state, message),
            Action::DeliverToRefusal(Message::Of(_, slot)) => self.refuse(state, slot),
            Action::DeliverToRefusal(Message::Whole(TransactionMessage::Go)) => give_back(state),
            Action::DeliverToRefusal(Message::Whole(_)) => self.refuse_one_phase(state),
            Action::ClientStarts => self.client_starts(state),
            Action::ClientGivesUp => self.client_gives_up(state),
            Action::ClientRetries => self.client_retries(state),
            Action::Append(entry) => state.log.append(entry),
            Action::SyncLog => self.sync_log(state),
            Action::Deadline => self.deadline(state),
            Action::Silence => self.silent(state),
            Action::CoordinatorRetries => self.coordinator_retries(state),
            Action::ForgetOutcome => self.forget_outcome(state),
            Action::SyncBranch(slot) => self.sync_branch(state, slot),
            Action::Abandon(slot) => abandon(state, slot),
            Action::QueryInDoubt(slot) => {
                let asks = state.branch(slot) == Branch::Prepared && !state.down.has(slot);
                if asks && !self.has_mutant(Mutant::NeverSweeps) {
                    state.network.send_branch(BranchMessage::InDoubt, slot);
                }
            }
            Action::FlushRow => self.flush_row(state),
            Action::AbandonRow => state.last.open = false,
            Action::DeleteQueue => state.queue_is_gone = true,
            Action::ImpostorSends(kind) => self.impostor_sends(state, kind),
            Action::Crash(party, kept) => self.crash(state, party, kept),
            Action::Restart(party) => self.restart(state, party),
            Action::ChangeLeader(kept) => self.change_leader(state, kept),
            Action::Deposed(step) => self.act_deposed(state, step),
        }
    }

    fn messages(&self, state: &State, actions: &mut Vec<Action>) {
        for message in state.network.iter() {
            if self.accepts(state, message) {
                actions.push(Action::Deliver(message));
                if self.may_refuse(state, message) {
                    actions.push(Action::DeliverToRefusal(message));
                }
            }
            if state.deposed.is_some() && self.receiver(message) == Party::Coordinator {
                actions.push(Action::Deposed(DeposedStep::Receives(message)));
            }
        }
    }

    fn may_refuse(&self, state: &State, message: Message) -> bool {
        match (self.receiver(message), message) {
            (Party::Resource(slot), Message::Of(BranchMessage::Prepare, _) | Message::Whole(_)) => {
                state.branch(slot) == Branch::Working
            }
            (Party::Client, Message::Whole(TransactionMessage::Go)) => state.client == Client::Asked,
            _ => false,
        }
    }

    /// Steps that need no message. The list may have steps that change nothing; `next_state` drops those.
    fn own_steps(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::ClientStarts, Action::ClientGivesUp, Action::ClientRetries]);
        actions.extend(state.log.proposals().map(Action::Append));
        actions.extend([Action::SyncLog, Action::CoordinatorRetries, Action::Deadline, Action::Silence]);
        actions.push(Action::ForgetOutcome);
        for slot in self.configuration.slots().iter() {
            actions.extend([Action::SyncBranch(slot), Action::Abandon(slot), Action::QueryInDoubt(slot)]);
            actions.push(Action::Restart(Party::Resource(slot)));
        }
        if self.configuration.last {
            actions.extend([Action::FlushRow, Action::AbandonRow, Action::Restart(Party::LastResource)]);
        }
        if state.deposed.is_some() {
            let steps = [DeposedStep::LetsTimePass, DeposedStep::Retries, DeposedStep::CatchesUp, DeposedStep::Learns];
            actions.extend(steps.map(Action::Deposed));
        }
        // A queue with a branch in doubt cannot be deleted (P17).
        if self.configuration.local && state.log.record == Record::None && state.coordinator.mode == Mode::Leading {
            actions.push(Action::DeleteQueue);
        }
        actions.extend([Action::Restart(Party::Coordinator), Action::Restart(Party::Client)]);
        actions.extend(IMPOSTOR_MESSAGES.map(Action::ImpostorSends));
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.begun()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        // Each state has a list of its own, with about this many steps.
        actions.reserve(64);
        self.messages(state, actions);
        self.own_steps(state, actions);
        self.faults(state, actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = *state;
        self.act(&mut next, action);
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Protocol>> {
        properties::of(self)
    }
}
