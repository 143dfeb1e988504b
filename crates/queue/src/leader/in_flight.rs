//! Tracks proposed commands, each with the continuation to run when it has been applied.

use std::collections::VecDeque;

use handfast_protocol::{MessageId, ProducerName, ProducerSequence, QueueName, RequestId, Timestamp};

use super::branch::BranchId;
use super::distribution::Step;
use super::limits::RECEIVE_BYTES;
use super::ordered_commits::OrderedCommit;
use super::phase_two::PhaseTwo;
use super::waiting::Waiter;
use super::{Action, Proposal, Received};
use crate::command::RemovalFate;
use crate::{Blame, BodyId, Command, Loads, MessageKey, QueueId};

/// What the leader does once a command is applied.
#[derive(Debug, Clone)]
pub(super) enum Continuation {
    Create {
        request: Option<RequestId>,
        name: QueueName,
    },
    Subscription {
        request: Option<RequestId>,
    },
    CreateTemporary {
        request: RequestId,
        name: QueueName,
    },
    SetQueue {
        request: Option<RequestId>,
        queue: QueueId,
    },
    Send {
        reply: SendReply,
        ids: Vec<MessageId>,
        bodies: Vec<BodyId>,
        staged_charge: usize,
        expires: Option<Timestamp>,
        /// The capacity reserved for the messages.
        capacity: Loads,
        name: Option<Box<SendName>>,
    },
    /// A part of a body. The response is sent when the request's last part is applied.
    StageBody {
        reply: Option<(RequestId, BodyId)>,
    },
    /// A part of a branch's work is staged, which frees its memory.
    StageWork {
        charge: usize,
    },
    /// Staged data is removed.
    Unstage {
        staged_charge: usize,
    },
    /// A receive that is its own transaction.
    Receive {
        waiter: Waiter,
        received: Box<Received>,
    },
    CommitBranch {
        branch: BranchId,
        request: RequestId,
    },
    PrepareBranch {
        branch: BranchId,
        request: RequestId,
    },
    PhaseTwo(PhaseTwo),
    OrderedCommit(Box<OrderedCommit>),
    /// The command cannot be refused, and the response is `Done`.
    Confirm {
        request: RequestId,
    },
    /// Counts the attempts of a rolled-back branch. The response is sent when its last command is applied.
    Return {
        messages: Vec<MessageKey>,
        reply: Option<RequestId>,
        is_postponed: bool,
    },
    DeleteQueue {
        queue: QueueId,
    },
    /// A step of the queue's running purge or delete. The `locked` messages were skipped.
    Sweep {
        queue: QueueId,
        through: MessageKey,
        locked: Vec<MessageKey>,
    },
    /// A message that a purge skipped is now unlocked and is being removed.
    SweepFreed {
        key: MessageKey,
        fate: RemovalFate,
    },
    RemoveMessage {
        request: RequestId,
        key: MessageKey,
        id: MessageId,
    },
    /// `from_scan`: the expiry scan found these messages and must run again.
    Expire {
        messages: Vec<MessageKey>,
        from_scan: bool,
    },
    /// Messages in `+later` are due.
    Due {
        messages: Vec<MessageKey>,
    },
    EndDelays {
        messages: Vec<MessageKey>,
        progress: super::delays::Progress,
    },
    /// The delay of a message ends early, before it becomes a dead letter for holding up others (Q73).
    LastTry {
        key: MessageKey,
    },
    AwaitSchema,
    IndexKeys {
        queue: QueueId,
    },
    RejectSetAside {
        request: RequestId,
        message: (MessageId, MessageKey),
        blame: Blame,
    },
    ReturnDeadLetters {
        request: RequestId,
        messages: Vec<MessageKey>,
    },
    /// The journal's `messages` are locked for the command.
    Replay {
        request: RequestId,
        messages: Vec<MessageKey>,
    },
    Distribute {
        topic: QueueId,
        step: Box<Step>,
    },
    /// An outgoing queue is created for a send.
    OpenOutgoing {
        name: QueueName,
    },
    /// A delivery from another queue manager. `waits` is the reason why the rest of the delivery was deferred.
    Arrive {
        request: RequestId,
        capacity: Loads,
        waits: Option<String>,
        bodies: Vec<BodyId>,
    },
}

/// Whether the client of a send outside a transaction still waits for its response.
#[derive(Debug, Clone, Copy)]
pub(super) enum SendReply {
    Pending(RequestId),
    /// An express send was acknowledged, and holds `charge` of the express budget.
    Acknowledged {
        charge: usize,
    },
}

/// The deduplication identity of a send outside a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SendName {
    Producer(ProducerSequence),
    Idempotent(ProducerName),
}

impl Continuation {
    /// The caller that waits for this command.
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Continuation::Create { request, .. }
            | Continuation::Subscription { request }
            | Continuation::SetQueue { request, .. } => *request,
            Continuation::CreateTemporary { request, .. }
            | Continuation::Send { reply: SendReply::Pending(request), .. }
            | Continuation::CommitBranch { request, .. }
            | Continuation::PrepareBranch { request, .. }
            | Continuation::PhaseTwo(PhaseTwo { request, .. })
            | Continuation::Confirm { request }
            | Continuation::Arrive { request, .. }
            | Continuation::RemoveMessage { request, .. }
            | Continuation::RejectSetAside { request, .. }
            | Continuation::Replay { request, .. }
            | Continuation::ReturnDeadLetters { request, .. } => Some(*request),
            Continuation::Receive { waiter, .. } => Some(waiter.request),
            Continuation::OrderedCommit(commit) => commit.request(),
            Continuation::EndDelays { progress, .. } => Some(progress.request),
            Continuation::Return { reply, .. } => *reply,
            Continuation::StageBody { reply } => reply.map(|(request, _)| request),
            // `Removals` tracks the requests of purges and deletes.
            Continuation::StageWork { .. }
            | Continuation::Send { reply: SendReply::Acknowledged { .. }, .. }
            | Continuation::Unstage { .. }
            | Continuation::DeleteQueue { .. }
            | Continuation::Sweep { .. }
            | Continuation::SweepFreed { .. }
            | Continuation::Due { .. }
            | Continuation::LastTry { .. }
            | Continuation::AwaitSchema
            | Continuation::IndexKeys { .. }
            | Continuation::Distribute { .. }
            | Continuation::OpenOutgoing { .. }
            | Continuation::Expire { .. } => None,
        }
    }
}

/// Commands in the order of their proposals, which is the order of their results.
#[derive(Debug, Clone, Default)]
pub(super) struct InFlight {
    queue: VecDeque<(Proposal, Continuation)>,
    next: u64,
}

impl super::Manager {
    /// The request for which a command in flight was proposed.
    pub fn request_of(&self, proposal: Proposal) -> Option<RequestId> {
        let (_, continuation) = self.in_flight.queue.iter().rfind(|(proposed, _)| *proposed == proposal)?;
        match continuation {
            Continuation::DeleteQueue { queue } | Continuation::Sweep { queue, .. } => self.removals.running(*queue),
            continuation => continuation.request(),
        }
    }
}

impl InFlight {
    pub fn next_proposal(&self) -> Proposal {
        Proposal(self.next)
    }

    pub fn propose(&mut self, out: &mut Vec<Action>, command: Command, continuation: Continuation) {
        out.push(Action::Propose { proposal: self.expect(continuation), command });
    }

    #[inline]
    pub fn expect(&mut self, continuation: Continuation) -> Proposal {
        let proposal = Proposal(self.next);
        self.next += 1;
        self.queue.push_back((proposal, continuation));
        proposal
    }

    /// Records that the send which was just proposed needs no further response, and returns the ids of its messages.
    pub fn acknowledge_last_send(&mut self, charge: usize) -> Vec<MessageId> {
        let Some((_, Continuation::Send { reply, ids, .. })) = self.queue.back_mut() else {
            unreachable!("a send is the last command of its request")
        };
        *reply = SendReply::Acknowledged { charge };
        std::mem::take(ids)
    }

    /// Takes the continuation of the oldest command, which has been applied.
    pub fn take(&mut self, proposal: Proposal) -> Continuation {
        let (oldest, continuation) = self.queue.pop_front().expect("what is applied was proposed");
        assert_eq!(oldest, proposal, "results come back in the order of the proposals");
        continuation
    }

    /// The number of commands that were proposed in this epoch.
    pub fn proposed(&self) -> u64 {
        self.next
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the charge of in-flight commands against the memory budget.
    pub fn active_charge(&self) -> usize {
        let charge = |continuation: &Continuation| match continuation {
            Continuation::StageWork { charge } => *charge,
            Continuation::Receive { .. } => RECEIVE_BYTES,
            _ => 0,
        };
        self.queue.iter().map(|(_, continuation)| charge(continuation)).sum()
    }

    /// Whether a send with this identity is in flight.
    pub fn has_send(&self, name: &SendName) -> bool {
        self.queue.iter().any(|(_, continuation)| match (continuation, name) {
            (Continuation::Send { name: Some(sent), .. }, name) => match (sent.as_ref(), name) {
                (SendName::Producer(sent), SendName::Producer(at)) => {
                    (&sent.producer, sent.epoch, sent.sequence) == (&at.producer, at.epoch, at.sequence)
                }
                (sent, name) => sent == name,
            },
            _ => false,
        })
    }

    /// Whether the commands in flight may give `name` to a new queue. `current` is the queue that has it now.
    pub fn gives_name(&self, name: &QueueName, current: Option<QueueId>) -> bool {
        let mut is_free = current.is_none();
        self.queue.iter().any(|(_, continuation)| {
            is_free |= matches!(continuation, Continuation::DeleteQueue { queue } if Some(*queue) == current);
            is_free && matches!(continuation, Continuation::Create { name: created, .. } if created == name)
        })
    }

    /// The capacity reserved by messages in flight.
    pub fn reservations(&self) -> impl Iterator<Item = &Loads> {
        self.queue.iter().filter_map(|(_, continuation)| match continuation {
            Continuation::Send { capacity, .. } | Continuation::Arrive { capacity, .. } => Some(capacity),
            Continuation::Distribute { step, .. } => Some(&step.capacity),
            _ => None,
        })
    }

    pub fn drain(&mut self) -> impl Iterator<Item = Continuation> {
        std::mem::take(&mut self.queue).into_iter().map(|(_, continuation)| continuation)
    }
}
