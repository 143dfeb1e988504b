//! One SMTP session. The caller limits the time of each call, and drops a connection whose call was cancelled.
//!
//! lettre's own transport does not tell which command a server has refused, and cannot start TLS on a given stream.

use std::io;

use handfast_connector::{Endpoint, Outcome, Security, Stream, excerpt};
use lettre::transport::smtp::response::{Response, Severity};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::compose::Mail;
use super::refusal::{Step, outcome, outcome_with};
use crate::limits::{CHALLENGES_MAX, REPLY_BYTES_MAX};
use crate::login::Login;

#[derive(Debug)]
pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    /// The lines of the reply to `EHLO` that list extensions, in upper case.
    extensions: Vec<String>,
}

impl Connection {
    /// Connects, starts TLS and logs in. `name` is the client's, for `EHLO`.
    pub async fn open(endpoint: &Endpoint, name: &str) -> Result<Connection, Outcome> {
        let cannot_connect = |error: io::Error| Outcome::Wait(format!("cannot connect: {error}"));
        let login = Login::read(endpoint).await.map_err(|error| Outcome::Wait(error.to_string()))?;
        let stream = BufReader::new(endpoint.connect().await.map_err(cannot_connect)?);
        let mut connection = Connection { stream, extensions: Vec::new() };
        completed(Step::Session, connection.reply().await?)?;
        connection.hello(name).await?;
        if endpoint.security() == Security::StartTls {
            if connection.extension("STARTTLS").is_none() {
                return Err(Outcome::Stop("the server does not offer STARTTLS; use smtps://".to_owned()));
            }
            completed(Step::Session, connection.command("STARTTLS").await?)?;
            // This drops the buffer, so that nothing that arrived unencrypted is taken for a reply.
            let plain = connection.stream.into_inner();
            connection.stream = BufReader::new(endpoint.handshake(plain).await.map_err(cannot_connect)?);
            connection.hello(name).await?;
        }
        if let Some(login) = login {
            connection.log_in(&login).await?;
        }
        Ok(connection)
    }

    async fn hello(&mut self, name: &str) -> Result<(), Outcome> {
        let reply = completed(Step::Session, self.command(&format!("EHLO {name}")).await?)?;
        self.extensions = reply.message().skip(1).map(str::to_ascii_uppercase).collect();
        Ok(())
    }

    /// Returns the parameters of an extension that the server offers.
    fn extension(&self, name: &str) -> Option<Vec<&str>> {
        self.extensions.iter().find_map(|line| {
            let mut words = line.split_whitespace();
            (words.next() == Some(name)).then(|| words.collect())
        })
    }

    async fn log_in(&mut self, login: &Login) -> Result<(), Outcome> {
        let offered = self.extension("AUTH").unwrap_or_default();
        let Some(&mechanism) = login.mechanisms().iter().find(|mechanism| offered.contains(&mechanism.name())) else {
            let names: Vec<_> = login.mechanisms().iter().map(|mechanism| mechanism.name()).collect();
            return Err(Outcome::Stop(format!("the server offers no login by {} here", names.join(" or "))));
        };
        let mut reply = self.command(&format!("AUTH {}", mechanism.name())).await?;
        let mut responses = login.responses(mechanism).into_iter();
        for _ in 0..CHALLENGES_MAX {
            if reply.has_code(334) {
                reply = self.command(&responses.next().unwrap_or_default()).await?;
            }
        }
        if reply.has_code(235) { Ok(()) } else { Err(outcome_with(Step::Login, &reply, |text| login.redact(text))) }
    }

    /// Ends a mail transaction that a refusal has left open, and shows that the server is still there.
    pub async fn reset(&mut self) -> Result<(), Outcome> {
        completed(Step::Session, self.command("RSET").await?).map(drop)
    }

    pub async fn send(&mut self, mail: &Mail) -> Result<(), Outcome> {
        let parameters = self.parameters(mail)?;
        completed(Step::Sender, self.command(&format!("MAIL FROM:<{}>{parameters}", mail.from)).await?)?;
        completed(Step::Recipient, self.command(&format!("RCPT TO:<{}>", mail.to)).await?)?;
        let reply = self.command("DATA").await?;
        if !reply.has_code(354) {
            return Err(outcome(Step::Data, &reply));
        }
        let written = self.write(&data(&mail.content)).await;
        // A server may refuse a mail and close the connection before it has read all of it.
        let reply = self.reply().await.map_err(|lost| match lost {
            Outcome::Wait(reason) => Outcome::Deferred(reason),
            lost => lost,
        });
        completed(Step::Data, reply?)?;
        written
    }

    /// The parameters of `MAIL FROM`. Fails if the server's extensions rule the mail out.
    fn parameters(&self, mail: &Mail) -> Result<&'static str, Outcome> {
        let size = mail.content.len();
        let size_max = self.extension("SIZE").and_then(|words| words.first()?.parse::<usize>().ok());
        if let Some(size_max) = size_max.filter(|size_max| (1..size).contains(size_max)) {
            return Err(Outcome::Rejected(format!("the mail has {size} bytes; the server takes at most {size_max}")));
        }
        let lacking = |address| format!("{address} is not ASCII, and the server does not offer SMTPUTF8");
        match (mail.from.user().is_ascii(), mail.to.user().is_ascii(), self.extension("SMTPUTF8")) {
            (true, true, _) => Ok(""),
            (_, _, Some(_)) => Ok(" BODY=8BITMIME SMTPUTF8"),
            (false, _, None) => Err(Outcome::Stop(lacking(&mail.from))),
            (true, false, None) => Err(Outcome::Rejected(lacking(&mail.to))),
        }
    }

    async fn command(&mut self, line: &str) -> Result<Response, Outcome> {
        self.write(format!("{line}\r\n").as_bytes()).await?;
        self.reply().await
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Outcome> {
        self.stream.write_all(bytes).await.map_err(|error| lost(&error))?;
        self.stream.flush().await.map_err(|error| lost(&error))
    }

    async fn reply(&mut self) -> Result<Response, Outcome> {
        let (mut reply, mut limited) = (Vec::new(), (&mut self.stream).take(REPLY_BYTES_MAX as u64));
        loop {
            let start = reply.len();
            limited.read_until(b'\n', &mut reply).await.map_err(|error| lost(&error))?;
            // A dash after the code announces another line.
            if reply.get(start + 3) != Some(&b'-') {
                break;
            }
        }
        if reply.is_empty() {
            return Err(Outcome::Wait("the server has closed the connection".to_owned()));
        }
        let not_smtp = |_| Outcome::Wait(format!("the server's answer is not SMTP: {}", excerpt(&reply)));
        String::from_utf8_lossy(&reply).parse().map_err(not_smtp)
    }
}

fn lost(error: &io::Error) -> Outcome {
    Outcome::Wait(format!("the connection was lost: {error}"))
}

fn completed(step: Step, reply: Response) -> Result<Response, Outcome> {
    if reply.code().severity == Severity::PositiveCompletion { Ok(reply) } else { Err(outcome(step, &reply)) }
}

/// A line with only a dot ends the data, so a line that begins with a dot gets a second one.
fn data(content: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(content.len() + 3);
    for line in content.split_inclusive(|byte| *byte == b'\n') {
        if line.starts_with(b".") {
            data.push(b'.');
        }
        data.extend(line);
    }
    data.extend(b".\r\n");
    data
}
