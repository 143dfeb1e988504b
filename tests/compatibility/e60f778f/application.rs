//! A program that was written against commit e60f778f. It has to go on working, so this file is never changed.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use handfast::server::{RESERVE_BYTES_MIN, Role, ServeOptions, Server};
use handfast_client::{
    Acknowledge, Blame, Bqual, Bytes, CommitOutcome, Gtrid, Handfast, Message, NewKey, Priority, PrivateKey,
    Properties, QueueName, ReceiveOptions, Received, ReplyError, RequestOptions, ResourceKind, Rights, SendError,
    SendOptions, Settings, TrustedKeys, Xid, rusqlite,
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const WAIT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Outcome {
    let directory = PathBuf::from(std::env::args().nth(1).ok_or("name a directory")?);
    let options = ServeOptions {
        role: Role::QueueManager,
        data: directory.join("data"),
        listen: "127.0.0.1:0".parse()?,
        max_body: 4 << 20,
        reserve: RESERVE_BYTES_MIN,
    };
    let server = Server::builder().start(options).await?;
    let (hf, url) = (server.client().await?, format!("http://{}", server.address()));
    for queue in ["shipments", "acks", "quotes"] {
        hf.create_queue_with(queue, Settings::new()).await?;
    }
    orders(&hf, &directory.join("shop.db")).await?;
    topics(&hf).await?;
    requests(&hf).await?;
    shared(&hf, &server.client().await?).await?;
    branches(&hf).await?;
    signatures(&hf, &url).await?;
    Ok(server.run(async {}).await?)
}

async fn next(hf: &Handfast, queue: &str) -> Outcome<Received> {
    Ok(hf.receive(queue, WAIT).await?.ok_or("no message")?)
}

async fn orders(hf: &Handfast, file: &Path) -> Outcome {
    rusqlite::Connection::open(file)?.execute_batch("create table booking (body text check (body <> 'bad'))")?;
    hf.add_resource("ledger", ResourceKind::SqliteMarker, file.to_str().ok_or("the path is no text")?).await?;
    while !hf.resources().await?.iter().all(|view| view.is_attached) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    hf.create_queue_with("orders", Settings::new().set("order", "key")?.set("max-attempts", "1")?).await?;
    let keys = SendOptions::new().each_key(["bob", "ann", "ann"].map(|key| Some(key.to_owned())).into());
    hf.send_batch_with(r".\private$\orders", ["bad", "lamp", "desk"].map(Message::text).into(), keys).await?;
    for view in hf.keys("orders", false, None, 10).await?.keys.iter().filter(|view| view.key == "ann") {
        println!("key: {} {:?}", view.messages, view.state);
    }
    book(hf, "ann").await?;
    book(hf, "bob").await?;
    println!("shipped: {} {:?}", next(hf, "shipments").await?.text()?, next(hf, "shipments").await?.order_key);
    println!("failed: {:?}", next(hf, "dead-letter").await?.dead_letter.as_ref().map(|letter| &letter.reason));
    let shop = rusqlite::Connection::open(file)?;
    let rows: String = shop.query_row("select group_concat(body) from booking", [], |row| row.get(0))?;
    println!("rows: {rows}");
    Ok(())
}

async fn book(hf: &Handfast, key: &str) -> Outcome {
    let options = ReceiveOptions::new().key(key).max(10).wait(WAIT).timeout(WAIT * 4);
    let (mut tx, batch) = hf.begin_receive_with("orders", options).await?.ok_or("no order")?;
    for order in &batch {
        let ledger = tx.sqlite("ledger").await?;
        if let Err(error) = ledger.execute("insert into booking values (?1)", &[&order.text()?]).await {
            return Ok(tx.abandon(&error.to_string()).await?);
        }
        tx.send_keyed_with_commit("shipments", Message::text(order.text()?), key);
    }
    Ok(tx.commit().await.into_result()?)
}

async fn topics(hf: &Handfast) -> Outcome {
    hf.create_queue_with("prices", Settings::new().topic(true)).await?;
    let mine = hf.create_temporary_queue(Settings::new()).await?;
    hf.subscribe("prices", &mine, &["region=emea", "label^=oil."]).await?;
    for view in hf.subscriptions("prices").await? {
        println!("subscription: {} {} {}", view.topic, view.filters.len(), view.state);
    }
    hf.send_with("prices", Message::text("69"), SendOptions::new().express()).await?;
    println!("reach: {:?}", hf.send_and_wait_reached("prices", Message::text("70"), SendOptions::new(), WAIT).await?.1);
    let properties = Properties {
        label: "oil.brent".to_owned(),
        correlation_id: Bytes::new(),
        response_queue: None,
        priority: Priority::HIGHEST,
        time_to_be_received: Some(WAIT * 100),
        drop_expired: false,
        extension: vec![("region".to_owned(), Bytes::from("emea"))],
    };
    let options = SendOptions::new().acknowledge(Acknowledge::RECEIVE | Acknowledge::FAILURES, QueueName::new("acks")?);
    hf.send_with("prices", Message { properties, body: Bytes::from("71") }, options).await?;
    let copy = next(hf, &mine).await?;
    println!("copy: {} {:?} {:?}", copy.json::<u32>()?, copy.topic, next(hf, "acks").await?.acknowledgment_class);
    Ok(hf.unsubscribe("prices", &mine, &[]).await?)
}

async fn requests(hf: &Handfast) -> Outcome {
    hf.create_queue_with("replies", Settings::new().set("order", "correlation")?).await?;
    let options =
        |wait| RequestOptions::new().wait(wait).reply_to("replies").send_options(SendOptions::new().once("q"));
    let early = hf.request_with("quotes", Message::text("7"), options(Duration::from_millis(50))).await;
    println!("no reply yet: {}", matches!(early, Err(ReplyError::NoReply { .. })));
    let mut tx = hf.begin().await?;
    for request in tx.receive_many("quotes", 10, WAIT).await? {
        tx.reply(&request, Message::text("9.90")).await?;
    }
    tx.commit().await.into_result()?;
    println!("reply: {}", hf.request_with("quotes", Message::text("7"), options(WAIT)).await?.text()?);

    let reject = async {
        let (tx, _) = hf.begin_receive("quotes", WAIT).await?.ok_or("no request")?;
        Outcome::Ok(tx.rollback(Blame::Reject { error: "no such item".to_owned() }).await?)
    };
    match tokio::join!(hf.request("quotes", Message::text("8"), WAIT), reject) {
        (Err(ReplyError::Failed { class, .. }), Ok(_)) => println!("request: {class}"),
        other => println!("{other:?}"),
    }
    Ok(())
}

async fn shared(hf: &Handfast, other: &Handfast) -> Outcome {
    let mut tx = hf.begin_within(WAIT * 4).await?;
    let mut part = other.join_transaction(&tx.export().await?).await?;
    part.send("shipments", Message::text("pick")).await?;
    part.finish().await?;
    println!("empty before the commit: {}", hf.receive("shipments", Duration::ZERO).await?.is_none());
    tx.commit().await.into_result()?;

    let mut tx = hf.begin().await?;
    tx.export().await?;
    let outcome = match tx.commit().await {
        CommitOutcome::Committed => "committed",
        CommitOutcome::RolledBack { .. } => "rolled back",
        CommitOutcome::Heuristic { .. } => "heuristic",
        CommitOutcome::Unknown(_) => "unknown",
    };
    println!("unused token: {outcome}");
    Ok(())
}

async fn branches(hf: &Handfast) -> Outcome {
    let xid = Xid { format_id: 7, gtrid: Gtrid::new("global")?, bqual: Bqual::new("queues")? };
    let mut branch = hf.start_branch(&xid, WAIT * 4).await?;
    let pick = branch.receive("shipments").await?;
    branch.move_to(&pick, "orders").await?;
    branch.end().await?;
    println!("vote: {:?}", hf.prepare_branch(&xid).await?);
    for found in hf.recover_branches().await? {
        hf.commit_branch(&found).await?;
        println!("branch {found}: {}", next(hf, "orders").await?.text()?);
    }
    Ok(())
}

async fn signatures(hf: &Handfast, url: &str) -> Outcome {
    let (key, payroll) = (PrivateKey::generate(), [PrivateKey::generate()]);
    let signers = TrustedKeys::new().with("trusted", key.public_key().clone());
    hf.create_queue_with("salaries", Settings::new().set("require", "signed")?).await?;
    hf.add_group("shops").await?;
    let user = hf.add_user("shop", &["shops"], NewKey::default()).await?;
    hf.add_signing_key("shop", key.public_key()).await?;
    hf.grant(Some("salaries"), "shops", Rights::WRITE_MESSAGE, Rights::NONE).await?;

    let shop = Handfast::connect_with_key(url, &user.key).await?;
    if let Err(SendError::Request(error)) = shop.send("salaries", Message::text("100")).await {
        println!("unsigned: {:?} {}", error.code(), error.may_have_happened());
    }
    let options = SendOptions::new().sign(key).encrypt_to(payroll[0].public_key().clone());
    shop.send_with("salaries", Message::text("100"), options).await?;
    let salary = next(hf, "salaries").await?;
    println!("signed: {} {}", hf.verify(&salary, None).await?.name, salary.verify(&signers, None)?.name);
    println!("other queue fails: {}", salary.verify(&signers, Some("orders")).is_err());
    println!("decrypted: {:?} from {:?}", salary.decrypt(&payroll)?, salary.sender());
    Ok(())
}
