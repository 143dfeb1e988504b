//! A program that was written against commit 61d1deb. It has to go on building and working, so this file is never changed.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use handfast::server::{RESERVE_BYTES_MIN, Role, ServeOptions, Server};
use handfast_client::{
    Blame, Fate, Handfast, KnownOutcome, Message, MoveOptions, NewKey, NewResource, PeekOptions, RefusalCode,
    RemoteChange, RequestError, ResourceKind, Rights, SendError, SendOptions, Settings, WhenFull,
};

type Outcome = Result<(), Box<dyn Error>>;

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
    let server = Server::builder().max_stored(1 << 30).start(options).await?;
    let handfast = server.client().await?;
    handfast.create_queue_with("orders", Settings::new().quota(1 << 20).set("journal", "1d")?).await?;
    handfast.create_queue_with("shipments", Settings::new().set("quota-messages", "1")?).await?;

    send(&handfast).await?;
    book(&handfast, &directory.join("cash.db")).await?;
    sort_out(&handfast).await?;
    forward(&handfast).await?;
    admit(&handfast, &format!("http://{}", server.address())).await?;
    Ok(server.run(async {}).await?)
}

async fn send(handfast: &Handfast) -> Outcome {
    let first = handfast.send_once("orders", Message::text("5"), "order-5").await?;
    let again = handfast.send_once("orders", Message::text("5"), "order-5").await?;
    println!("repeated: {} {}", again.repeated, again.ids == first.ids);
    let mut producer = handfast.producer("shop").await?;
    producer.send_batch("orders", vec![Message::text("6"), Message::text("7")]).await?;
    handfast.sender("orders").send(Message::text("8").header("shop", "north")).await?.await?;
    let later = handfast.send_with("orders", Message::text("9"), SendOptions::new().after(WAIT * 100)).await?;
    println!("scheduled: {}", handfast.queue("orders+later").await?.messages);
    handfast.cancel("orders", later).await?;
    println!("waiting: {}", handfast.peek_with("orders", PeekOptions::new().limit(10).body_bytes(9)).await?.len());
    Ok(())
}

async fn book(handfast: &Handfast, file: &Path) -> Outcome {
    let address = file.to_str().ok_or("the path is no text")?;
    handfast
        .add_resource_with(NewResource::new("cash", ResourceKind::SqliteMarker, address).foreign_keys(true))
        .await?;
    while !handfast.resources().await?.iter().all(|view| view.is_attached) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (mut tx, order) = handfast.begin_receive("orders", WAIT).await?.ok_or("no order")?;
    tx.send_with_commit("shipments", Message::text("ship it"));
    let mut rest = tx.delegate("cash").await?;
    let id = rest.id();
    let cash = rest.sqlite().await?;
    cash.execute("create table booking (amount text)", &[]).await?;
    cash.execute("insert into booking values (?1)", &[&order.text()?]).await?;
    rest.commit_phase_one().await?.outcome().await.into_result()?;
    println!("committed: {}", handfast.outcome(id).await? == KnownOutcome::Committed);

    let options = SendOptions::new().when_full(WhenFull::Wait(Duration::from_millis(10)));
    match handfast.send_with("shipments", Message::text("more"), options).await {
        Err(SendError::Request(error @ RequestError::Refused(_))) if error.code() == Some(RefusalCode::QueueFull) => {
            println!("full, retryable: {}", error.is_retryable());
        }
        other => println!("{other:?}"),
    }
    Ok(())
}

async fn sort_out(handfast: &Handfast) -> Outcome {
    drop(handfast.begin_receive("orders", WAIT).await?);
    while handfast.queue("orders").await?.locked > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (tx, _) = handfast.begin_receive("orders", WAIT).await?.ok_or("no order")?;
    tx.rollback(Blame::None).await?;
    let (mut tx, order) = handfast.begin_receive("orders", WAIT).await?.ok_or("no order")?;
    println!("order {}: {} attempts, {} abandoned", order.text()?, order.attempts, order.abandoned);
    tx.reject(&order, "out of stock").await?;
    tx.commit().await.into_result()?;
    let letter = handfast.dead_letter(order.id).await?;
    println!("dead-lettered: {:?}", letter.dead_letter.as_ref().map(|letter| letter.error.as_str()));
    handfast.return_dead_letters(&[order.id], None).await?;
    println!(
        "replayed: {}",
        handfast.move_queue_with("orders+journal", "orders", MoveOptions::new().count(9)).await?.moved
    );
    Ok(())
}

async fn forward(handfast: &Handfast) -> Outcome {
    // Nothing listens at a port that was just closed.
    let closed = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    handfast.add_remote("berlin", &format!("http://{closed}")).await?;
    handfast.change_remote("berlin", RemoteChange::Pause).await?;
    handfast.send("shipments@berlin", Message::text("ship it")).await?;
    for remote in handfast.remotes().await? {
        println!("{} is {}: {} waiting", remote.name, remote.state, remote.waiting());
    }
    println!("purged: {}", handfast.purge("shipments@berlin", Fate::Discard).await?.removed);
    Ok(())
}

async fn admit(handfast: &Handfast, url: &str) -> Outcome {
    let made = handfast.add_user("till", &[], NewKey::default()).await?;
    handfast.grant(Some("orders"), "till", Rights::WRITE_MESSAGE, Rights::NONE).await?;
    let till = Handfast::connect_with_key(url, &made.key).await?;
    till.send("orders", Message::text("10")).await?;
    println!("receive: {:?}", till.receive("orders", Duration::ZERO).await.err().and_then(|error| error.code()));
    Ok(())
}
