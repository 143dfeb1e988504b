//! What reaches the queue and which receipts go back, also across kills.

use std::net::SocketAddr;
use std::path::PathBuf;

use handfast_client::Bytes;
use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};

use super::Site;
use super::machine::{GUID, Machine, POST, Post, RECEIPTS};
use crate::clocks::{fake_clock, set_clock};
use crate::connectors::support::{dead_letters, length, receive_all};
use crate::harness::{free_port, sized, wait_for_stop};

const LAST_IS_3: &str = "<lastOrdinal>3</lastOrdinal>";

fn asks_for_receipt() -> String {
    format!("<services><deliveryReceiptRequest><sendTo>{RECEIPTS}</sendTo></deliveryReceiptRequest></services>")
}

/// Posts `single` twice and the stream as 1, 1, 3, 2, 3, and kills the receiver after each. Returns the last receipt.
fn repeat_with_kills(site: &Site, single: &str, [one, two, three]: [&str; 3]) -> String {
    for request in [single, single, one, one, three, two] {
        site.deliver(&mut site.start(), request);
    }
    assert_eq!(site.machine.receipts_with(LAST_IS_3), [""; 0]);
    let mut trigger = site.start();
    site.deliver(&mut trigger, three);
    site.receipt(&mut trigger, LAST_IS_3)
}

fn each_message_arrives_once_and_in_order(site: &Site) {
    let stream = [1, 2, 3].map(|current| POST.in_stream(current));
    let single = Post { header: &asks_for_receipt(), ..POST }.text();
    // The receipt stays in its table through all kills.
    site.machine.answer_with(500);
    let receipt = repeat_with_kills(site, &single, stream.each_ref().map(String::as_str));
    assert_eq!(site.server.bodies("orders"), ["two lamps", "1", "2", "3"]);
    assert!(receipt.starts_with("POST /msmq/private$/order_queue$?senderstream=ab HTTP/1.1\r\n"), "{receipt}");
    let to = format!("<to>{}/MSMQ/PRIVATE$/order_queue$?SenderStream=Ab</to>", site.machine.url());
    for part in ["MSMQ:QM Ordering Ack", &to, &format!("<streamId>uid:{GUID}\\9<"), "<Class>255<"] {
        assert!(receipt.contains(part), "{part}: {receipt}");
    }
}

/// Lets the machine take receipts, and waits until `count` finds none in the table.
fn stored_receipts_are_posted(site: &Site, count: impl Fn(&str) -> String) {
    let count = || count("select count(*) from handfast_srmp_receipt");
    assert_eq!(count(), "1");
    site.machine.answer_with(200);
    let mut trigger = site.start();
    trigger.until("the receipt is deleted", || count() == "0");
    let receipt = site.receipt(&mut trigger, "<deliveryReceipt>");
    for part in ["<action>MSMQ:order 17<", &format!("<id>uuid:17@{GUID}</id></deliveryReceipt>"), "<Class>2<"] {
        assert!(receipt.contains(part), "{part}: {receipt}");
    }
}

fn sqlite(site: &Site) -> rusqlite::Connection {
    rusqlite::Connection::open(site.server.path("srmp.db")).unwrap()
}

fn count_in(database: &rusqlite::Connection, sql: &str) -> String {
    database.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap().to_string()
}

#[test]
fn with_sqlite() {
    let site = Site::with_sqlite();
    each_message_arrives_once_and_in_order(&site);
    let database = sqlite(&site);
    stored_receipts_are_posted(&site, |sql| count_in(&database, sql));

    let streams = || count_in(&database, "select count(*) from handfast_srmp_stream");
    assert_eq!(streams(), "1");
    database.execute("update handfast_srmp_stream set written_at = written_at - 91 * 86400000", []).unwrap();
    site.start().until("the idle stream is deleted", || streams() == "0");
}

#[test]
fn a_stream_from_while_the_clock_was_behind_is_not_pruned() {
    let site = Site::with_sqlite();
    set_clock(&site.server, "-1y");
    let mut behind = site.command(&site.file(&[&site.machine]));
    site.deliver(&mut site.start_with(behind.envs(fake_clock(&site.server))), &POST.in_stream(1));
    let database = sqlite(&site);
    database.execute("insert into handfast_srmp_stream values ('idle', '', 0, '', '', 0)", []).unwrap();

    let (mut trigger, idle) = (site.start(), "select count(*) from handfast_srmp_stream where sender = 'idle'");
    trigger.until("the idle stream is deleted", || count_in(&database, idle) == "0");
    site.deliver(&mut trigger, &POST.in_stream(1));
    site.deliver(&mut trigger, &POST.in_stream(2));
    assert_eq!(site.server.bodies("orders"), ["1", "2"]);
}

#[test]
fn a_receipt_that_gets_400_is_dropped() {
    let site = Site::with_sqlite();
    site.machine.answer_with(400);
    let mut trigger = site.start();
    site.deliver(&mut trigger, &Post { header: &asks_for_receipt(), ..POST }.text());
    trigger.until_logged("so it is dropped");
    let database = sqlite(&site);
    trigger.until("its row is deleted", || count_in(&database, "select count(*) from handfast_srmp_receipt") == "0");
}

#[test]
fn with_postgres() {
    let modes: &[&[&str]] = &[&[], &["--two-phase"]];
    for mode in &modes[..sized(1, 2)] {
        let database = PostgresServer::start(Options::default()).unwrap();
        let site = Site::new(&["orders"], &[&["--database", database.url().as_str()], *mode].concat());
        each_message_arrives_once_and_in_order(&site);
        stored_receipts_are_posted(&site, |sql| database.psql(sql).unwrap());
    }
}

/// With `HANDFAST_MYSQL`, the database is MySQL.
#[test]
fn with_mariadb() {
    let database = MariadbServer::start(&[]).unwrap();
    let site = Site::new(&["orders"], &["--database", &database.url()]);
    each_message_arrives_once_and_in_order(&site);
    stored_receipts_are_posted(&site, |sql| database.sql(sql).unwrap());
}

/// The examples of MC-MQSRM section 4 are Microsoft's, and not in this repository. `HANDFAST_SRMP_EXAMPLES` names a
/// directory that has each as a whole request. Without the variable, the test does nothing.
#[test]
fn with_the_examples_of_the_specification() {
    let Some(directory) = std::env::var_os("HANDFAST_SRMP_EXAMPLES").map(PathBuf::from) else { return };
    let read = |name: &str| std::fs::read_to_string(directory.join(format!("{name}.http"))).unwrap();
    let example = |name: &str| read(name).replace("<expiresAt>2007", "<expiresAt>2107");
    let site = Site::new(&["simpleq", "tsimpleq"], &["--sqlite", "srmp.db"]);
    let stream = ["4.4-stream-1", "4.4-stream-2", "4.4-stream-3"].map(example);
    let receipt = repeat_with_kills(&site, &example("4.2-order"), stream.each_ref().map(String::as_str));
    let (orders, streamed) = (site.server.bodies("simpleq"), site.server.bodies("tsimpleq"));
    println!("simpleq: {orders:?}\ntsimpleq: {streamed:?}\n{receipt}");
    assert!(matches!(&orders[..], [order] if order.contains("<orderId>3</orderId>")));
    assert_eq!(streamed, ["First Message", "Message 0", "Last Message"]);
    let ours = |receipt: &str| outline(&receipt.replace(&site.machine.url(), "http://machine1"));
    assert_eq!(ours(&receipt), outline(&example("4.4-receipt-3")));

    let mut trigger = site.start();
    site.deliver(&mut trigger, &example("4.1-simple"));
    site.deliver(&mut trigger, &example("4.3-asks-receipts"));
    assert_eq!(site.server.bodies("simpleq")[1..], ["First Message", "Both delivery and commitment receipt requests"]);
    // The example's receipt lacks the action of its message, which 2.2.4.1 requires.
    let receipt = site.receipt(&mut trigger, "<deliveryReceipt>").replace("Generic label", "MSMQ:");
    assert_eq!(ours(&receipt), outline(&example("4.3-delivery-receipt")));
}

/// The request line and the envelope of a receipt, without its times and its own id.
fn outline(receipt: &str) -> Vec<String> {
    let (head, envelope) = receipt.split_once("\r\n\r\n").unwrap();
    let (path, rest) = envelope.split_once("</path>").unwrap();
    let varies =
        |part: &&str| ["sentAt>", "receivedAt>", "TTrq>", "SourceQmGuid>"].iter().any(|tag| part.starts_with(tag));
    let path = path.split('<').filter(|part| !part.starts_with("id>"));
    head.lines().take(1).chain(path).chain(rest.split('<').filter(|part| !varies(part))).map(str::to_owned).collect()
}

#[test]
fn a_message_keeps_its_properties_and_a_dead_letter_request_gets_its_final_receipt() {
    let site = Site::with_sqlite();
    let mut trigger = site.start();
    let path = "<rev><via>http://plant7/msmq/private$/replies</via></rev>";
    let msmq = "<Priority>0</Priority><DeadLetter/><App>36</App><BodyType>8</BodyType>\
        <Correlation>Ujwdb34LGUqcRC2OWnscAwIBAAA=</Correlation>";
    site.deliver(&mut trigger, &Post { path, msmq, ..POST }.in_stream(1));
    let properties = receive_all(&site.server, "orders").remove(0).message.properties;
    assert_eq!((properties.label.as_str(), properties.priority.get()), ("order 17", 0));
    assert_eq!(properties.correlation_id, "6f1d3c520b7e4a199c442d8e5a7b1c03-258");
    assert_eq!(properties.response_queue.unwrap().as_str(), "replies@plant7");
    let headers = [("msmq.id", format!("{GUID}\\17")), ("msmq.app", "36".into()), ("msmq.body-type", "8".into())];
    assert_eq!(properties.extension, headers.map(|(name, value)| (name.to_owned(), Bytes::from(value))));

    let receipt = site.receipt(&mut trigger, "<Class>16384<");
    for part in ["MSMQ:QM Ordering Ack", "<lastOrdinal>1<", "<decision>positive<"] {
        assert!(receipt.contains(part), "{part}: {receipt}");
    }
    let log = trigger.terminate();
    assert!(log.contains("exactly once and in order for transactional messages"), "{log}");
}

#[test]
fn an_expired_message_is_one_dead_letter_and_its_stream_goes_on() {
    let site = Site::with_sqlite();
    let expired = Post { header: "<properties><expiresAt>20200229T101530</expiresAt></properties>", ..POST };
    let in_time = Post { header: "<properties><expiresAt>21200229T101530</expiresAt></properties>", ..POST };
    for _ in 0..2 {
        let mut trigger = site.start();
        for request in [expired.text(), expired.in_stream(1), in_time.in_stream(2)] {
            site.deliver(&mut trigger, &request);
        }
    }
    assert_eq!(site.server.bodies("orders"), ["2"]);
    let error = "it expired at 2020-02-29T10:15:30.000Z, before it arrived".to_owned();
    assert_eq!(dead_letters(&site.server), vec![(0, error); 2]);
}

#[test]
fn one_sender_cannot_touch_the_stream_or_the_ids_of_another() {
    let (site, other) = (Site::with_sqlite(), Machine::start("127.0.0.2", None));
    let mut trigger = site.start_with(&mut site.command(&site.file(&[&site.machine, &other])));
    for request in [POST.text(), POST.in_stream(1)] {
        site.deliver(&mut trigger, &request);
    }
    for request in [POST.in_stream(2), POST.text(), POST.in_stream(1)] {
        trigger.until("the request gets 200", || other.post(site.listen, &request) == Some(200));
    }
    site.deliver(&mut trigger, &POST.in_stream(2));
    assert_eq!(site.server.bodies("orders"), ["two lamps", "1", "two lamps", "1", "2"]);
    site.receipt(&mut trigger, "<lastOrdinal>2<");
    trigger.until("the other machine has its receipt", || !other.receipts_with("<lastOrdinal>1<").is_empty());
    assert_eq!(other.receipts_with("<lastOrdinal>2<"), [""; 0]);
}

/// The first receiver is suspended after the database has committed message 1, and before the server knows it.
#[test]
fn p11_a_message_does_not_overtake_one_that_is_in_doubt() {
    let mut site = Site::with_sqlite();
    let (mut second, second_address) = (site.start(), site.listen);
    site.listen = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let mut command = site.command(&site.file(&[&site.machine]));
    let first = site.start_with(command.env(handfast_crash_points::VARIABLE, "client-decided=stop"));
    let mut connection = site.machine.connect(site.listen).unwrap();
    std::io::Write::write_all(&mut connection, POST.in_stream(1).as_bytes()).unwrap();
    wait_for_stop(first.pid());

    site.listen = second_address;
    site.post(&POST.in_stream(2));
    assert_ne!(site.server.bodies("orders").first().map(String::as_str), Some("2"));
    drop(first);
    site.deliver(&mut second, &POST.in_stream(2));
    assert_eq!(site.server.bodies("orders"), ["1", "2"]);
}

#[test]
#[ignore = "nightly: 100 kills of the receiver and 10 of the server"]
fn nightly_a_stream_survives_kills_at_any_moment() {
    let (messages, rounds) = sized((300, 10), (10_000, 100));
    let mut site = Site::with_sqlite();
    let mut next = 1;
    for round in 1..=rounds {
        let mut trigger = site.start();
        let (machine, listen, server) = (&site.machine, site.listen, &mut site.server);
        std::thread::scope(|scope| {
            let sending = scope.spawn(|| {
                while next <= messages && machine.post(listen, &POST.in_stream(next)) == Some(200) {
                    next += 1;
                }
            });
            let is_far = || length(server, "orders") >= messages * round / rounds;
            trigger.until("the round's messages arrive", || sending.is_finished() || is_far());
            if round % 10 == 0 {
                server.restart();
            }
            drop(trigger);
        });
    }
    let mut trigger = site.start();
    (next..=messages).for_each(|current| site.deliver(&mut trigger, &POST.in_stream(current)));
    let numbers =
        receive_all(&site.server, "orders").into_iter().map(|message| message.text().unwrap().parse::<usize>());
    assert!(numbers.map(Result::unwrap).eq(1..=messages));
}
