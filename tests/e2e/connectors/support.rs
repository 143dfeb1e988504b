//! Runs and kills triggers, and fills and reads their queues.

use std::fs::File;
use std::process::{Command, Stdio};

use handfast_client::{Handfast, Message, ReceiveOptions, Received};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{Guarded, Server, guarded, until, wait};

/// A server whose queue `orders` has these messages, and retries them without a noticeable delay.
pub fn orders(max_attempts: &str, bodies: &[&str]) -> Server {
    let server = Server::start();
    server.run(&["queue", "create", "orders", "--max-attempts", max_attempts, "--retry", "1ms"]).ok();
    send_all(&server, "orders", bodies.iter().copied().map(Message::text));
    server
}

/// Writes a trigger file beside the server's data, and returns the command that runs it.
pub fn trigger(server: &Server, name: &str, text: &str) -> Command {
    std::fs::write(server.path(name), text).unwrap();
    server.command(&["trigger", "run", name])
}

/// Runs a trigger until its source is empty, and returns its summary.
#[track_caller]
pub fn drain(mut trigger: Command) -> Value {
    let run = crate::harness::Run::of(trigger.args(["--until-empty", "--output", "json"]));
    run.done();
    run.json()
}

/// A running trigger whose log can be read at any time. Dropping it kills it.
#[derive(Debug)]
pub struct Trigger {
    process: Guarded,
    log: tempfile::NamedTempFile,
}

impl Trigger {
    pub fn start(command: &mut Command) -> Trigger {
        let log = tempfile::NamedTempFile::new().unwrap();
        let appending = File::options().append(true).open(log.path()).unwrap();
        Trigger { process: guarded(command.stdout(Stdio::null()).stderr(appending).spawn().unwrap()), log }
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log.path()).unwrap()).into_owned()
    }

    /// Waits for a condition, and fails with the log if the trigger ends first.
    #[track_caller]
    pub fn until(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        until(what, || {
            let has_ended = self.process.try_wait().unwrap().is_some();
            let holds = holds();
            assert!(holds || !has_ended, "the trigger ended before {what}: {}", self.log());
            holds
        });
    }

    #[track_caller]
    pub fn until_logged(&mut self, text: &str) {
        let path = self.log.path().to_owned();
        let is_logged = || String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains(text);
        self.until(&format!("it logs {text:?}"), is_logged);
    }

    pub fn signal_stop(&self) {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
    }

    /// Sends SIGTERM, expects a clean exit, and returns the log.
    #[track_caller]
    pub fn terminate(mut self) -> String {
        self.signal_stop();
        assert_eq!(wait(&mut self.process).code(), Some(0), "{}", self.log());
        self.log()
    }
}

/// Starts the trigger `kills` times, and kills it as soon as `progress` has grown or has reached `total`.
///
/// `before` gets the number of each round. It can add that round's share of the work, so that each kill finds the
/// trigger busy however fast it is.
pub fn kill_repeatedly(
    command: &mut Command,
    (kills, total): (usize, usize),
    mut before: impl FnMut(usize),
    mut progress: impl FnMut() -> usize,
) {
    for round in 0..kills {
        let earlier = progress();
        before(round);
        Trigger::start(command).until("the trigger makes progress", || progress() >= total.min(earlier + 1));
    }
}

/// Sends the numbers below `total` to `orders` while the trigger is killed `kills` times, and then lets it finish.
pub fn kill_while_sending(
    server: &Server,
    mut trigger: Command,
    (kills, total): (usize, usize),
    progress: impl FnMut() -> usize,
) {
    let numbers = |round: usize| round * total / kills..(round + 1) * total / kills;
    let send = |round| send_all(server, "orders", numbers(round).map(|number| Message::text(number.to_string())));
    kill_repeatedly(&mut trigger, (kills, total), send, progress);
    drain(trigger);
}

/// Checks the id and the body of each message that an outside action has got from [`kill_while_sending`].
#[track_caller]
pub fn assert_at_least_once(mut got: Vec<(String, String)>, (kills, total): (usize, usize)) {
    let count = got.len();
    got.dedup();
    let bodies: Vec<String> = got.into_iter().map(|(_, body)| body).collect();
    assert_eq!(bodies, (0..total).map(|number| number.to_string()).collect::<Vec<_>>());
    assert!(count <= total + kills, "{count}");
    println!("{total} messages, {kills} kills: none lost, {} repeated with their ids", count - total);
}

pub fn with_client<T>(server: &Server, work: impl AsyncFnOnce(Handfast) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { work(Handfast::connect(&server.url()).await.unwrap()).await })
}

pub fn send_all(server: &Server, queue: &str, messages: impl IntoIterator<Item = Message>) {
    let messages: Vec<Message> = messages.into_iter().collect();
    with_client(server, async |handfast| {
        for batch in messages.chunks(500) {
            handfast.send_batch(queue, batch.to_vec()).await.unwrap();
        }
    });
}

/// The number of messages in a queue.
pub fn length(server: &Server, queue: &str) -> usize {
    with_client(server, async |handfast| usize::try_from(handfast.queue(queue).await.unwrap().messages).unwrap())
}

/// Empties a queue.
pub fn receive_all(server: &Server, queue: &str) -> Vec<Received> {
    with_client(server, async |handfast| {
        let (mut all, options) = (Vec::new(), ReceiveOptions::new().max(1_000).wait(std::time::Duration::ZERO));
        while let Some((transaction, unread)) = handfast.begin_receive_unread(queue, options.clone()).await.unwrap() {
            all.extend(unread.read().await.unwrap());
            transaction.commit().await.into_result().unwrap();
        }
        all
    })
}

/// The attempts and the error of each dead letter.
pub fn dead_letters(server: &Server) -> Vec<(u64, String)> {
    let found = server.run(&["dead-letter", "list", "--output", "json"]).json();
    let pair = |letter: &Value| (letter["attempts"].as_u64().unwrap(), letter["error"].as_str().unwrap().to_owned());
    found.as_array().unwrap().iter().map(pair).collect()
}
