//! Names the commands in log entries, so that a crash point can be restricted to one command.

use bytes::Bytes;
use handfast_access as access;
use handfast_coordinator as coordinator;
use handfast_queue as queue;
use handfast_queue::remote::RemoteCommand;
use handfast_queue::topic::TopicCommand;
use handfast_state_machine::{Command, Entry, decode_batch};

/// The names of an entry's commands; none if the entry cannot be read.
pub fn commands_of(payload: &Bytes) -> Vec<&'static str> {
    let Ok(batch) = decode_batch(payload) else { return Vec::new() };
    batch.commands.iter().flat_map(names).collect()
}

pub fn commands_of_all(entries: &[Entry]) -> Vec<&'static str> {
    entries.iter().filter_map(|entry| entry.payload.as_ref()).flat_map(commands_of).collect()
}

fn names(command: &Command) -> Vec<&'static str> {
    match command {
        Command::BeginEpoch { .. } => vec!["begin-epoch"],
        Command::Queue(command) => vec![of_queue(command)],
        Command::Coordinator(command) => vec![of_coordinator(command)],
        Command::Together { queue, coordinator } => vec![of_queue(queue), of_coordinator(coordinator)],
        Command::Attach { .. } => vec!["attach"],
        Command::Directory(command) => vec![of_directory(command)],
        Command::Audit(_) => vec!["audit"],
        Command::RepairClock { .. } => vec!["repair-clock"],
        Command::KeepLocks(_) => vec!["keep-locks"],
        Command::ForgetLocks { .. } => vec!["forget-locks"],
        Command::Outbox(_) => vec!["outbox"],
        Command::Pending(queue::PendingCommand::From { .. }) => Vec::new(),
        Command::Pending(_) => vec!["pending-sends"],
        Command::Access(command) => vec![of_access(command)],
    }
}

fn of_queue(command: &queue::Command) -> &'static str {
    use queue::{Command, ForeignCommand};
    match command {
        Command::CreateQueue { .. } => "create-queue",
        Command::CreateTemporaryQueue { .. } => "create-temporary-queue",
        Command::By { command, .. } => of_queue(command),
        Command::SetQueue { .. } => "set-queue",
        Command::DeleteQueue { .. } => "delete-queue",
        Command::Sweep { .. } => "sweep",
        Command::Expire { .. } => "expire",
        Command::Send { .. } => "send",
        Command::StageBody { .. } => "stage-body",
        Command::StageWork { .. } => "stage-work",
        Command::Unstage { .. } | Command::DiscardStaged { .. } => "unstage",
        Command::UndoSends { .. } => "undo-sends",
        Command::Commit { .. } => "commit",
        Command::Prepare { .. } => "prepare",
        Command::CommitPrepared { .. } => "commit-prepared",
        Command::RollbackPrepared { .. } => "rollback-prepared",
        Command::Release { .. } => "release",
        Command::Return { .. } | Command::ReturnDelayed { .. } => "return",
        Command::ReturnDeadLetters { .. } => "return-dead-letters",
        Command::Due { .. } | Command::EndDelays { .. } => "due",
        Command::ForgetSenders => "forget-senders",
        Command::Replay(_) => "replay",
        Command::SetAside { .. } => "set-aside",
        Command::AwaitSchema { .. } => "await-schema",
        Command::IndexKeys { .. } => "index-keys",
        Command::Unblock { .. } => "unblock",
        Command::SendOnce { .. } => "send-once",
        Command::Topic(
            TopicCommand::Subscribe { .. } | TopicCommand::Resubscribe { .. } | TopicCommand::SetFilters { .. },
        ) => "subscribe",
        Command::Topic(TopicCommand::Unsubscribe { .. }) => "unsubscribe",
        Command::Topic(TopicCommand::Distribute { .. }) => "distribute",
        Command::Remote(command) => of_remote(command),
        Command::Foreign(ForeignCommand::Prepare { .. }) => "prepare",
        Command::Foreign(ForeignCommand::Force { .. }) => "force-branch",
        Command::Foreign(ForeignCommand::Forget { .. }) => "forget-branch",
    }
}

fn of_remote(command: &RemoteCommand) -> &'static str {
    match command {
        RemoteCommand::Add { .. } => "add-remote",
        RemoteCommand::Claim { .. } => "claim-remote",
        RemoteCommand::Change { .. } => "change-remote",
        RemoteCommand::Remove { .. } => "remove-remote",
        RemoteCommand::Open { .. } => "open-outgoing",
        RemoteCommand::Clear { .. } => "clear",
        RemoteCommand::Confirm { .. } => "confirm",
        RemoteCommand::Arrive(_) => "arrive",
        RemoteCommand::Transit { .. } => "store-envelope",
        RemoteCommand::Report { .. } => "report-trace",
    }
}

fn of_access(command: &access::Command) -> &'static str {
    use access::Command;
    match command {
        Command::Add { .. } => "add-user",
        Command::Remove { .. } => "remove-user",
        Command::Join { .. } => "join-group",
        Command::Leave { .. } => "leave-group",
        Command::AddKey { .. } => "add-key",
        Command::RemoveKey { .. } => "remove-key",
        Command::AddSigningKey { .. } => "add-signing-key",
        Command::DropSigningKey { .. } => "drop-signing-key",
        Command::BindCertificate { .. } => "bind-certificate",
        Command::Grant { .. } | Command::GrantForeign { .. } => "grant",
        Command::SetOwner { .. } => "set-owner",
        Command::BindCoordinator { .. } => "bind-coordinator",
        Command::Issuer { .. } => "change-issuer",
        Command::NoteDefinitions { .. } => "note-definitions",
    }
}

fn of_directory(command: &handfast_directory::Command) -> &'static str {
    use handfast_directory::Command;
    match command {
        Command::Enter { .. } => "enter-directory",
        Command::Leave => "leave-directory",
        Command::Adopt { .. } => "adopt-directory",
        Command::Place(_) => "place-machine",
        Command::Invite { .. } => "invite-machine",
        Command::Store(_) => "store-document",
    }
}

fn of_coordinator(command: &coordinator::Command) -> &'static str {
    use coordinator::Command;
    match command {
        Command::AddResource { .. } => "add-resource",
        Command::MoveResource { .. } => "move-resource",
        Command::Resolve { .. } => "resolve",
        Command::RemoveResource { .. } => "remove-resource",
        Command::Delegate { .. } => "delegate",
        Command::Decide { .. } => "decide",
        Command::Conclude { .. } => "conclude",
        Command::Acknowledge { .. } => "acknowledge",
        Command::Forget { .. } => "forget",
        Command::ForgetOutcomes { .. } => "forget-outcomes",
        Command::MarkersCleared { .. } => "markers-cleared",
        Command::CommitsLost { .. } => "commits-lost",
        Command::ConfirmLoss { .. } => "confirm-loss",
        Command::TablesMissing { .. } => "tables-missing",
        Command::CommittedElsewhere { .. } => "committed-elsewhere",
        Command::Verdict { .. } => "verdict",
    }
}
