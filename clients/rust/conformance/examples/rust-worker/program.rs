//! The handlers, which the table steers over a TCP connection. The including program decides how they join, and
//! which drivers they use.

use std::env::var;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use handfast_client::worker::{Handler, HandlerError, HandlerResult, Next, Reject, RetryAfter, Worker};
use handfast_client::{DatabaseAdapter, Handfast, Message, Received, SendOptions, Transaction, WhenFull};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::Connection;

/// An ORM's error, whose own text has no code.
#[derive(Debug)]
struct Wrapped(HandlerError);

impl fmt::Display for Wrapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the query has failed")
    }
}

impl Error for Wrapped {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.0)
    }
}

/// The mode `within`. Each transaction has a connection of its own, which Handfast follows.
struct Unpooled;

impl DatabaseAdapter for Unpooled {
    type Transaction = Connection;

    async fn begin(&self) -> Result<Connection, HandlerError> {
        let mut db = Connection::open(&var("WORKER_DATABASE")?).await?;
        db.execute("begin").await.map(|()| db)
    }

    async fn execute(db: &mut Connection, sql: &str) -> HandlerResult {
        db.execute(sql).await
    }

    async fn commit(mut db: Connection) -> HandlerResult {
        db.execute("commit").await
    }

    async fn rollback(_closed_by_drop: Connection) -> HandlerResult {
        Ok(())
    }
}

pub(crate) async fn own_connection(tx: &mut Transaction) -> Result<&mut Connection, HandlerError> {
    Ok(tx.join(&var("WORKER_RESOURCE")?, &Unpooled).await?)
}

async fn execute(tx: &mut Transaction, is_within: bool, sql: &str) -> HandlerResult {
    if is_within {
        own_connection(tx).await?.execute(sql).await
    } else {
        crate::execute(tx, &var("WORKER_RESOURCE")?, sql).await
    }
}

/// A function of a web application, which knows nothing of the handler.
async fn book_beside(queue: &str, body: &str) -> HandlerResult {
    let (hf, mut db) = (Handfast::connect(&var("HANDFAST_SERVER")?).await?, Unpooled.begin().await?);
    let book = async |tx: &mut handfast_client::WithinScope<'_, Connection>| {
        tx.db().await?.execute(&format!("insert into booking (body) values ('{body}')")).await?;
        Ok(tx.send(queue, Message::text(body)).await?)
    };
    hf.within(&var("WORKER_RESOURCE")?, &mut db, |db, sql| Box::pin(db.execute(sql)), book).await?;
    Unpooled::commit(db).await
}

async fn obey(tx: &mut Transaction, message: &Received, is_within: bool) -> HandlerResult {
    if is_within {
        own_connection(tx).await?;
    }
    crate::begin(tx).await?;
    let mut control = TcpStream::connect(format!("127.0.0.1:{}", var("WORKER_CONTROL")?)).await?;
    let (reader, mut writer) = control.split();
    let (mut lines, mut answer) = (BufReader::new(reader).lines(), message.text()?.to_owned());
    loop {
        writer.write_all(format!("{answer}\n").as_bytes()).await?;
        let line = lines.next_line().await?.ok_or("the table has closed the connection")?;
        answer = "ok".into();
        match line.split_once(' ').unwrap_or((&line, "")) {
            ("sql", sql) => execute(tx, is_within, sql).await?,
            ("wrapped", sql) => execute(tx, is_within, sql).await.map_err(Wrapped)?,
            ("try-sql", sql) => drop(execute(tx, is_within, sql).await),
            ("bad-value", _) => crate::bad_value(tx, &var("WORKER_RESOURCE")?, is_within).await?,
            ("outside", rest) => {
                let (url, sql) = rest.split_once(' ').ok_or("outside needs a URL and a statement")?;
                Connection::open(url).await?.execute(sql).await?;
            }
            ("send", rest) => {
                let (queue, body) = rest.split_once(' ').ok_or("send needs a queue and a body")?;
                tx.send(queue, Message::text(body)).await?;
            }
            (command @ ("send-id" | "send-waiting"), rest) => {
                let (queue, body) = rest.split_once(' ').ok_or("send needs a queue and a body")?;
                let when_full =
                    if command == "send-id" { WhenFull::Refuse } else { WhenFull::Wait(Duration::from_secs(1)) };
                answer = tx
                    .send_with(queue, Message::text(body), SendOptions::new().when_full(when_full))
                    .await?
                    .to_string();
            }
            ("try-send", rest) => {
                let (queue, body) = rest.split_once(' ').ok_or("try-send needs a queue and a body")?;
                tx.send(queue, Message::text(body)).await.ok();
            }
            ("within", rest) => {
                let (queue, body) = rest.split_once(' ').ok_or("within needs a queue and a body")?;
                book_beside(queue, body).await?;
            }
            ("id", _) => answer = tx.id().to_string(),
            ("try-receive", queue) => drop(tx.receive_within(queue, Duration::ZERO).await),
            ("call", port) => drop(TcpStream::connect(format!("127.0.0.1:{port}")).await?),
            ("misuse", _) => crate::misuse(tx, &var("WORKER_RESOURCE")?).await?,
            ("cancelled", _) => answer = "no".into(),
            ("stopping", _) => answer = if tx.is_stopping() { "yes" } else { "no" }.into(),
            ("return", _) => return Ok(()),
            ("fail", text) => return Err(text.into()),
            ("reject", text) => return Err(Reject::new(text).into()),
            ("retry", delay) => return Err(RetryAfter::new(Duration::from_millis(delay.parse()?)).into()),
            _ => return Err(format!("unknown line: {line}").into()),
        }
    }
}

fn handler(description: &str) -> Result<Handler, HandlerError> {
    let [queue, mode, concurrency, timeout, commit_every, ..] = Vec::from_iter(description.split(',').chain(["1"]))[..]
    else {
        return Err(format!("malformed handler: {description}").into());
    };
    let is_within = mode == "within";
    let plain = match var("WORKER_BATCH") {
        Ok(max) => Handler::batch_from_fn(queue, max.parse()?, (), async |tx, all, ()| obey(tx, &all[0], false).await),
        Err(_) => Handler::from_fn_with_state(queue, is_within, async |tx, message, is| obey(tx, message, *is).await),
    };
    let handler = if mode == "join" { crate::join(plain, &var("WORKER_RESOURCE")?) } else { plain };
    let handler = match var("WORKER_AT") {
        Ok(server) => handler.at(&server),
        Err(_) => handler,
    };
    let time_factor = var("WORKER_GROUP_TIME_FACTOR").map_or(Ok(1), |factor| factor.parse())?;
    let handler = handler.commit_every(commit_every.parse()?).group_time_factor(time_factor);
    Ok(handler.concurrency(concurrency.parse()?).timeout(Duration::from_millis(timeout.parse()?)))
}

async fn report(messages: &[Received], next: Next<'_>) -> HandlerResult {
    let body = messages[0].text()?;
    println!("before {body}");
    let result = next.await;
    println!("after {body} {}", if result.is_ok() { "ok" } else { "failed" });
    result
}

pub async fn run() -> HandlerResult {
    let hf = Handfast::connect(&var("HANDFAST_SERVER")?).await?;
    let mut worker = Worker::new(&hf).around_fn(report);
    for description in var("WORKER_HANDLERS")?.split(' ') {
        worker = worker.handler(handler(description)?);
    }
    if let Ok(grace) = var("WORKER_GRACE_MS") {
        worker = worker.grace(Duration::from_millis(grace.parse()?));
    }
    match var("WORKER_UNTIL_EMPTY") {
        Ok(_) => drop(worker.run_until_empty().await?),
        Err(_) => worker.run().await?,
    }
    Ok(())
}
