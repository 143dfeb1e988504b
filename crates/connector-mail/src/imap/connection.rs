//! Connects to an IMAP server, logs in, and runs commands. A connection is of no use after any error but a refusal.
//!
//! async-imap only parses the responses. Its commands for `FETCH` and `SEARCH` ignore the server's final status, so a
//! refusal or a lost connection would look like an empty folder.

use std::io;
use std::time::Duration;

use async_imap::Client;
use async_imap::imap_proto::{Capability, Response, Status};
use handfast_connector::{Endpoint, Security, SourceError, Stream, excerpt};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::folder::quoted;
use crate::limits::{CHALLENGES_MAX, COMMAND_WITHIN};
use crate::login::{Login, Mechanism};

/// The response codes of RFC 5530 that mean that a later try may succeed.
const TEMPORARY: [&str; 4] = ["[UNAVAILABLE]", "[INUSE]", "[LIMIT]", "[SERVERBUG]"];

/// The response codes that mean that an operator must act, although the settings have worked before.
const PERMANENT: [&str; 6] =
    ["[AUTHENTICATIONFAILED]", "[AUTHORIZATIONFAILED]", "[EXPIRED]", "[NOPERM]", "[CANNOT]", "[NONEXISTENT]"];

#[derive(Debug)]
pub enum Failure {
    /// The server has answered `NO` or `BAD`, with this text.
    Refused(String),
    /// The connection has failed, for this reason.
    Lost(String),
}

impl Failure {
    /// Whether the server has refused the command without saying that a later try may succeed.
    pub fn may_last(&self) -> bool {
        let Failure::Refused(text) = self else { return false };
        // Microsoft 365 says so only in words.
        !TEMPORARY.iter().any(|code| text.starts_with(code)) && !text.to_ascii_lowercase().contains("throttled")
    }

    /// For a command that may fail at any time. `doing` completes "cannot".
    pub fn wait(self, doing: &str) -> SourceError {
        let (Failure::Refused(text) | Failure::Lost(text)) = self;
        SourceError::Wait(format!("cannot {doing}: {}", excerpt(text.as_bytes())))
    }

    /// For a command whose refusal means a wrong setting, unless the server says otherwise or the mailbox has worked.
    pub fn stop(self, doing: &str, has_worked: bool) -> SourceError {
        let is_final = |text: &str| !has_worked || PERMANENT.iter().any(|code| text.starts_with(code));
        match &self {
            Failure::Refused(text) if self.may_last() && is_final(text) => {
                SourceError::Stop(format!("cannot {doing}: {}", excerpt(text.as_bytes())))
            }
            _ => self.wait(doing),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let text = error.to_string();
        // async-imap quotes what it cannot parse, which may be part of a mail.
        Failure::Lost(if text.contains(" during parsing of ") { "the answer is not IMAP".to_owned() } else { text })
    }
}

#[derive(Debug)]
pub struct Connection {
    client: Client<Box<dyn Stream>>,
    commands: u64,
    /// Whether an earlier connection has listed the folder.
    pub has_worked: bool,
}

impl Connection {
    /// Connects, starts TLS and logs in.
    pub async fn open(endpoint: &Endpoint, has_worked: bool) -> Result<Connection, SourceError> {
        let cannot_connect = |error: io::Error| Failure::from(error).wait("connect");
        let login = Login::read(endpoint).await.map_err(|error| SourceError::Wait(error.to_string()))?;
        let client = Client::new(endpoint.connect().await.map_err(cannot_connect)?);
        let mut connection = Connection { client, commands: 0, has_worked };
        within(COMMAND_WITHIN, connection.greeting()).await.map_err(|failure| failure.wait("connect"))?;
        if endpoint.security() == Security::StartTls {
            connection.run("STARTTLS", |_| ()).await.map_err(|failure| failure.stop("start TLS", has_worked))?;
            // This drops the buffer, so that nothing that arrived unencrypted is taken for a response.
            let plain = connection.client.into_inner();
            connection.client = Client::new(endpoint.handshake(plain).await.map_err(cannot_connect)?);
        }
        if let Some(login) = login {
            connection.log_in(&login).await?;
        }
        Ok(connection)
    }

    async fn greeting(&mut self) -> Result<(), Failure> {
        match self.client.read_response().await?.as_ref().map(|response| response.parsed()) {
            Some(Response::Data { status: Status::Ok, .. }) => Ok(()),
            Some(Response::Data { outcome, .. }) => {
                Err(Failure::Lost(format!("the server says: {}", outcome.information.as_deref().unwrap_or_default())))
            }
            _ => Err(Failure::Lost("the server has sent no greeting".to_owned())),
        }
    }

    /// Whether the server has a capability, such as `MOVE` or `AUTH=PLAIN`. A login changes the capabilities.
    pub async fn offers(&mut self, wanted: &str) -> Result<bool, SourceError> {
        let is_wanted = |capability: &Capability<'_>| match capability {
            Capability::Auth(mechanism) => format!("AUTH={mechanism}").eq_ignore_ascii_case(wanted),
            Capability::Atom(name) => name.eq_ignore_ascii_case(wanted),
            Capability::Imap4rev1 => false,
        };
        let mut is_offered = false;
        let listed = self.run("CAPABILITY", |response| {
            if let Response::Capabilities(capabilities) = response {
                is_offered |= capabilities.iter().any(is_wanted);
            }
        });
        listed.await.map_err(|failure| failure.wait("list the server's capabilities"))?;
        Ok(is_offered)
    }

    async fn log_in(&mut self, login: &Login) -> Result<(), SourceError> {
        let mechanism = if login.is_token { Mechanism::Xoauth2 } else { Mechanism::Plain };
        let (command, responses) = if self.offers(&format!("AUTH={}", mechanism.name())).await? {
            (format!("AUTHENTICATE {}", mechanism.name()), login.responses(mechanism))
        } else if login.is_token {
            return Err(SourceError::Stop("the server offers no login by XOAUTH2 here".to_owned()));
        } else if self.offers("LOGINDISABLED").await? {
            return Err(SourceError::Stop("the server offers no login by password here".to_owned()));
        } else {
            (format!("LOGIN {} {}", quoted(&login.user), quoted(login.secret.expose())), Vec::new())
        };
        within(COMMAND_WITHIN, self.exchange(&command, responses, |_| ())).await.map_err(|failure| match failure {
            Failure::Refused(text) => Failure::Refused(login.redact(&text)).stop("log in", self.has_worked),
            Failure::Lost(text) => Failure::Lost(login.redact(&text)).wait("log in"),
        })
    }

    /// Succeeds only if the server completes the command with `OK`. `each` sees every response, also the last.
    pub async fn run(&mut self, command: &str, each: impl FnMut(&Response<'_>) + Send) -> Result<(), Failure> {
        self.run_within(COMMAND_WITHIN, command, each).await
    }

    pub async fn run_within(
        &mut self,
        limit: Duration,
        command: &str,
        each: impl FnMut(&Response<'_>) + Send,
    ) -> Result<(), Failure> {
        within(limit, self.exchange(command, Vec::new(), each)).await
    }

    /// `answers` are the lines for the server's challenges.
    async fn exchange(
        &mut self,
        command: &str,
        answers: Vec<String>,
        mut each: impl FnMut(&Response<'_>) + Send,
    ) -> Result<(), Failure> {
        self.commands += 1;
        let own_tag = format!("h{}", self.commands);
        self.write(&format!("{own_tag} {command}")).await?;
        let mut challenges = 0;
        loop {
            let response = self.client.read_response().await?;
            let response = response.ok_or_else(|| Failure::Lost("the server has closed the connection".to_owned()))?;
            each(response.parsed());
            match response.parsed() {
                Response::Done { tag, status, outcome } if tag.0 == own_tag => {
                    let text = outcome.information.as_deref().unwrap_or_default();
                    return if *status == Status::Ok { Ok(()) } else { Err(Failure::Refused(text.to_owned())) };
                }
                Response::Data { status: Status::Bye, outcome } => {
                    let text = outcome.information.as_deref().unwrap_or_default();
                    return Err(Failure::Lost(format!("the server has closed the connection: {text}")));
                }
                Response::Continue(_) if challenges < CHALLENGES_MAX => {}
                _ => continue,
            }
            self.write(answers.get(challenges).map_or("", String::as_str)).await?;
            challenges += 1;
        }
    }

    async fn write(&mut self, line: &str) -> io::Result<()> {
        let stream = self.client.get_mut();
        stream.write_all(format!("{line}\r\n").as_bytes()).await?;
        stream.flush().await
    }
}

async fn within(limit: Duration, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(Failure::Lost(format!("no answer within {limit:?}"))))
}
