//! Triggers on keyed queues, and the keys of the messages that they forward.

use handfast_client::{Handfast, Message, SendOptions};
use serde_json::json;

use crate::harness::Server;
use crate::trigger::batches::{SEND, counts, drain, write};
use crate::trigger::{dead_letters, postgres, summary, with_queues};

fn send(server: &Server, keyed: impl IntoIterator<Item = (String, String)>) {
    let (keys, messages) = keyed.into_iter().map(|(key, body)| (Some(key), Message::text(body))).unzip();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let handfast = Handfast::connect(&server.url()).await.unwrap();
        handfast.send_batch_with("orders", messages, SendOptions::new().each_key(keys)).await.unwrap();
    });
}

/// Takes the key and the body of each shipment.
fn shipments(server: &Server) -> Vec<(String, String)> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut transaction = Handfast::connect(&server.url()).await.unwrap().begin().await.unwrap();
        let found = transaction.receive_many("shipments", 1000, std::time::Duration::ZERO).await.unwrap();
        transaction.commit().await.into_result().unwrap();
        found.iter().map(|message| (message.order_key.clone().unwrap(), message.text().unwrap().to_owned())).collect()
    })
}

#[test]
fn workers_keep_the_order_of_each_key_past_failing_messages() {
    for (settings, rest) in [("batch = 1", SEND), ("batch = 7", SEND), ("batch = 7", "[move]\nqueue = 'shipments'")] {
        let (server, database) =
            postgres::with_ledger(&[], "create table line (at serial, id int check (id % 53 <> 9))");
        let order = |id: u32| ((id % 20).to_string(), json!({"id": id}).to_string());
        send(&server, (0..300).map(order));
        write(&server, settings, &["insert into line (id) values (:id)"], rest);
        let run = drain(&server, "8");
        assert_eq!(counts(&run), summary(294, 6, 12), "{settings}");
        let overtaken =
            "select count(*) from line a, line b where a.id % 20 = b.id % 20 and a.id < b.id and a.at > b.at";
        assert_eq!(database.psql(overtaken).unwrap(), "0", "{settings}");
        let (mut found, mut expected): (_, Vec<_>) =
            (shipments(&server), (0..300).filter(|id| id % 53 != 9).map(order).collect());
        for messages in [&mut found, &mut expected] {
            messages.sort_by_key(|(key, _)| key.clone());
        }
        assert_eq!(found, expected, "{settings} {rest}");
    }
}

#[test]
fn send_takes_a_new_key_from_the_body() {
    let server = with_queues("1");
    let bodies = [r#"{"to":{"id":7}}"#, r#"{"to":{"id":null}}"#, r#"{"to":{"id":"Ulm"}}"#];
    send(&server, bodies.map(|body| ("old".to_owned(), body.to_owned())));
    write(&server, "batch = 10", &[], &format!("{SEND}\nkey = ':to.id'"));
    assert_eq!(counts(&drain(&server, "1")), summary(2, 1, 1));
    assert_eq!(shipments(&server), [("7", bodies[0]), ("Ulm", bodies[2])].map(|(key, body)| (key.into(), body.into())));
    assert!(dead_letters(&server)[0][3].starts_with(":to.id cannot be the order key"));
}
