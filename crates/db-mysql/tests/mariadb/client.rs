//! Tests the client side against a real MariaDB server.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use handfast_db::conformance::Client;
use handfast_db::sql::{Dialect, Statement};
use handfast_db::{
    Bound, ConnectionPool, Database, DatabaseBranch, Decision, Fault, Finished, Joining, LastResource, Lent, Stopped,
    Time, Value,
};
use handfast_db_mysql::{LentConn, Mysql, MysqlBranch, MysqlStatementError};
use handfast_protocol::{GlobalId, Outcome, Resource, ResourceRequest, ResourceResponse};
use handfast_temp_mariadb::MariadbServer;
use mysql_async::params;
use mysql_async::prelude::Queryable;
use serde_json::value::RawValue;
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::world::{IDENTITY, MysqlClient, add, secrets};

pub struct World {
    pub client: MysqlClient,
    pub resource: Arc<Resource>,
    pub pool: Arc<dyn ConnectionPool>,
}

impl World {
    pub async fn new(settings: &[&str]) -> World {
        let server = MariadbServer::start(settings).unwrap();
        let resource = Arc::new(add(&server.url()).await);
        let client = MysqlClient::new(server).await;
        client.run("CREATE TABLE booking (id int PRIMARY KEY, amount decimal(9,2), note text)").await;
        World { client, resource, pool: Mysql.new_pool() }
    }

    async fn join_with(&self, lent: Option<Box<dyn Any + Send>>) -> Box<MysqlBranch> {
        // Concurrent XA transactions need different ids.
        static JOINS: AtomicU64 = AtomicU64::new(1_000);
        let (until, runtime) = (Instant::now() + Duration::from_secs(30), Handle::current());
        let id = id(JOINS.fetch_add(1, Ordering::Relaxed));
        let joining = Joining { id, resource: &self.resource, lent, until, runtime: &runtime };
        let branch = Arc::clone(&self.pool).join(joining).await.unwrap();
        (branch as Box<dyn Any>).downcast().unwrap()
    }

    pub fn use_user(&mut self, user: &str) {
        let address = &mut Arc::make_mut(&mut self.resource).address;
        *address = address.replace("app@", &format!("{user}@"));
    }

    pub async fn join(&self) -> Box<MysqlBranch> {
        self.join_with(None).await
    }

    async fn bookings(&self) -> String {
        self.client.server.lock().await.sql("SELECT id, amount, note FROM booking ORDER BY id").unwrap()
    }
}

pub fn id(sequence: u64) -> GlobalId {
    GlobalId { coordinator: IDENTITY.coordinator, incarnation: IDENTITY.incarnation, epoch: 5, sequence }
}

pub async fn finish(branch: Box<MysqlBranch>, sequence: u64) -> Box<dyn LastResource> {
    match branch.finish(id(sequence), true).await.unwrap() {
        Finished::Last(last) => last,
        Finished::Prepared => panic!("it prepares nothing"),
    }
}

#[tokio::test]
async fn p11_the_row_commits_with_the_work_or_not_at_all() {
    let world = World::new(&["--sql-mode=", "--autocommit=0", "--completion-type=CHAIN"]).await;
    let mut branch = world.join().await;
    assert_eq!(branch.exec_drop("insert into booking values (?, ?, 'a')", (1, "9.90")).await.unwrap(), 1);
    assert_eq!(branch.exec_first::<u64>("select count(*) from booking", ()).await.unwrap(), Some(1));
    assert_eq!(world.bookings().await, "");
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));
    assert_eq!(world.bookings().await, "1\t9.90\ta");
    assert_eq!(world.client.rows().await, [(id(1), Outcome::Committed)]);

    let mut branch = world.join().await;
    branch.exec_drop("delete from booking", ()).await.unwrap();
    finish(branch, 2).await.roll_back().await;
    let mut branch = world.join().await;
    branch.exec_drop("delete from booking", ()).await.unwrap();
    let last = finish(branch, 3).await;
    let driver = Mysql.driver(&world.resource, &secrets(), 1);
    assert_eq!(
        driver.call(ResourceRequest::Fence { id: id(3) }).await,
        Ok(ResourceResponse::Fenced(Outcome::RolledBack))
    );
    assert!(matches!(last.commit().await, Decision::Fenced));
    assert_eq!(world.bookings().await, "1\t9.90\ta");
}

/// MariaDB even refuses each of these procedures (P242).
#[tokio::test]
async fn p48_a_transaction_that_is_not_the_one_that_was_begun_does_not_commit() {
    let (world, is_mysql) = (World::new(&[]).await, std::env::var_os("HANDFAST_MYSQL").is_some());
    let procedures = [
        "CREATE PROCEDURE commits() BEGIN INSERT INTO booking VALUES (1, 1, 'stays'); COMMIT; END",
        // This has the same effect as a deadlock whose error a procedure handles.
        "CREATE PROCEDURE begins_anew() BEGIN ROLLBACK; START TRANSACTION READ WRITE; END",
        "CREATE PROCEDURE refuses_late() BEGIN COMMIT; SIGNAL SQLSTATE '45000'; END",
    ];
    for procedure in procedures {
        world.client.run(procedure).await;
    }
    for procedure in ["call commits()", "call begins_anew()", "call refuses_late()"] {
        let mut branch = world.join().await;
        branch.exec_drop("insert into booking values (2, 2, 'lost')", ()).await.unwrap();
        branch.exec_drop("delete from booking where id = 2", ()).await.unwrap();
        let ended = branch.exec_drop(procedure, ()).await;
        assert_eq!(matches!(ended, Err(MysqlStatementError::Ended { .. })), is_mysql, "{ended:?}");
        assert_eq!(branch.fault(), Some(Fault::Statement));
        branch.roll_back().await;
        assert_eq!(world.bookings().await, if is_mysql { "1\t1.00\tstays" } else { "" });
    }
}

/// MariaDB sets no savepoint in such a transaction. MySQL takes its default engine for the table.
#[tokio::test]
async fn p48_a_transaction_that_reads_an_aria_table_commits_and_is_still_proved() {
    let world = World::new(&["--sql-mode="]).await;
    for sql in [
        "CREATE TABLE rate (amount int) ENGINE = Aria; INSERT INTO rate VALUES (5)",
        "CREATE PROCEDURE book(id int) INSERT INTO booking SELECT id, amount, 'a' FROM rate",
        "CREATE PROCEDURE begins_anew() BEGIN ROLLBACK; START TRANSACTION READ WRITE; CALL book(9); END",
    ] {
        world.client.run(sql).await;
    }
    let mut branch = world.join().await;
    run_all(&mut branch, &["call book(1)", "call book(2)", "call book(3)"], "{}").await.unwrap();
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));

    let mut branch = world.join().await;
    let stopped =
        run_all(&mut branch, &["call book(4)", "call book(5)", "call begins_anew()"], "{}").await.unwrap_err();
    assert_eq!((stopped.index, stopped.fault), (Some(2), Fault::Statement));
    branch.roll_back().await;

    // An application does not say how many statements will come. At the latest its commit fails.
    let mut branch = world.join().await;
    branch.exec_drop("call book(6)", ()).await.unwrap();
    if branch.exec_drop("call begins_anew()", ()).await.is_ok() {
        assert!(matches!(finish(branch, 2).await.commit().await, Decision::RolledBack(_)));
    }
    assert_eq!(world.bookings().await, "1\t5.00\ta\n2\t5.00\ta\n3\t5.00\ta");
}

#[tokio::test]
async fn p49_nothing_commits_while_the_server_does_not_flush() {
    let world = World::new(&[]).await;
    let mut branch = world.join().await;
    branch.exec_drop("insert into booking values (1, 1, 'a')", ()).await.unwrap();
    let last = finish(branch, 1).await;
    world.client.run("SET GLOBAL innodb_flush_log_at_trx_commit = 2").await;
    assert!(matches!(last.commit().await, Decision::RolledBack(_)));
    assert_eq!(world.bookings().await, "");
    let joining = Joining {
        id: id(0),
        resource: &world.resource,
        lent: None,
        until: Instant::now(),
        runtime: &Handle::current(),
    };
    let refused = Mysql.new_pool().join(joining).await.unwrap_err();
    assert!(format!("{refused:?}").contains("NotFlushed { flush: 2"), "{refused:?}");
}

#[tokio::test]
async fn a_lent_connection_comes_back_as_it_was() {
    let world = World::new(&[]).await;
    let url = format!("{}?prefer_socket=false", world.resource.address);
    let mut conn = mysql_async::Conn::from_url(url).await.unwrap();
    conn.query_drop("SET SESSION autocommit = 0, SESSION wait_timeout = 77").await.unwrap();
    let (give, lent) = Lent::new();
    let mut branch = world.join_with(Some(Box::new(LentConn(conn, give)))).await;
    branch.exec_drop("insert into booking values (1, 1, 'a')", ()).await.unwrap();
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));
    let mut conn = lent.back().await.unwrap();
    let settings = conn.query_first("SELECT @@autocommit, @@wait_timeout").await.unwrap();
    assert_eq!(settings, Some((0, 77)));
    conn.query_drop("insert into booking values (2, 2, 'b')").await.unwrap();
}

const MESSAGE: &str = r#"{"a": 9, "b": 10, "p": 9.90, "t": "9.50", "ids": [1, 2], "none": [], "ok": true, "n": null, "long": 12345678901234567890}"#;

async fn run(branch: &mut MysqlBranch, text: &str) -> Result<(), Stopped> {
    run_for(branch, text, MESSAGE).await
}

pub async fn run_for(branch: &mut MysqlBranch, text: &str, message: &str) -> Result<(), Stopped> {
    run_all(branch, &[text], message).await
}

pub async fn run_all(branch: &mut MysqlBranch, texts: &[&str], message: &str) -> Result<(), Stopped> {
    run_batch(branch, texts, &[message]).await
}

/// Runs the statements for each message, as a trigger does.
pub async fn run_batch(branch: &mut MysqlBranch, texts: &[&str], messages: &[&str]) -> Result<(), Stopped> {
    let statements: Vec<_> = texts.iter().map(|text| Statement::parse(Dialect::Mysql, text).unwrap()).collect();
    let mut bound = Vec::new();
    for message in messages {
        let body: std::collections::BTreeMap<String, &RawValue> = serde_json::from_str(message).unwrap();
        for statement in &statements {
            let values = statement.parameters.iter().map(|name| Value::new(body[&name.path[0]]).unwrap()).collect();
            bound.push(Bound { statement, values });
        }
    }
    let time = Time { until: Instant::now() + Duration::from_secs(10), is_careful: false };
    if messages.len() > 1 { branch.run_batch(&bound, time).await } else { branch.run(&bound, time).await }
}

/// MySQL keeps the types of the first values with a prepared statement.
#[tokio::test]
async fn a_text_behind_a_number_is_compared_as_a_text() {
    let world = World::new(&[]).await;
    world.client.run("INSERT INTO booking VALUES (1, 1, '7'), (2, 1, '007')").await;
    let mut branch = world.join().await;
    for message in [r#"{"note": 12}"#, r#"{"note": "007"}"#] {
        run_for(&mut branch, "update booking set amount = amount + 1 where note = :note", message).await.unwrap();
    }
    // An application's own statements.
    let update = "update booking set amount = amount + :more where note = :note";
    branch.exec_drop(update, params! { "note" => 12, "more" => 1 }).await.unwrap();
    branch.exec_drop(update, params! { "note" => "007", "more" => 1 }).await.unwrap();
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));
    assert_eq!(world.bookings().await, "1\t1.00\t7\n2\t3.00\t007");
}

#[tokio::test]
async fn a_bit_column_takes_a_number() {
    let world = World::new(&[]).await;
    world.client.run("CREATE TABLE flags (id int, set_ones bit(8))").await;
    let mut branch = world.join().await;
    run(&mut branch, "insert into flags values (1, :a + 0), (2, :a)").await.unwrap();
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));
    assert_eq!(world.client.server.lock().await.sql("SELECT set_ones + 0 FROM flags").unwrap(), "9\n9");
}

#[tokio::test]
async fn p22_values_that_the_database_does_not_take_at_once_are_the_messages_fault() {
    let world = World::new(&["--max-allowed-packet=1M"]).await;
    let mut branch = world.join().await;
    let message = format!(r#"{{"note": "{}"}}"#, "x".repeat(2_000_000));
    let stopped = run_for(&mut branch, "insert into booking values (1, 1, :note)", &message).await.unwrap_err();
    assert_eq!(stopped.fault, Fault::Message);
    assert!(stopped.error.contains("max_allowed_packet"), "{}", stopped.error);
}

#[tokio::test]
async fn in_an_expression_a_value_acts_as_the_literal() {
    let world = World::new(&[]).await;
    let table = [
        (":a <= :b", "1"),
        (":p > 100", "0"),
        (":p * 3", "29.70"),
        ("coalesce(:p, 0)", "9.90"),
        (":t > 100", "0"),
        (":n is null", "1"),
        ("not :ok", "0"),
        ("2 in (:ids)", "1"),
        ("2 in (:none)", "0"),
        ("2 not in (:none)", "1"),
        (":long + 1", "12345678901234567891"),
    ];
    let mut branch = world.join().await;
    for (at, (expression, _)) in table.iter().enumerate() {
        run(&mut branch, &format!("insert into booking select {at}, null, {expression}")).await.unwrap();
    }
    assert!(matches!(finish(branch, 1).await.commit().await, Decision::Committed));
    let found = world.client.server.lock().await.sql("SELECT note FROM booking ORDER BY id").unwrap();
    let expected: Vec<&str> = table.iter().map(|(_, value)| *value).collect();
    assert_eq!(found.lines().collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn p22_a_refusal_blames_the_one_who_can_mend_it() {
    let world = World::new(&[]).await;
    world.client.run("INSERT INTO booking VALUES (9, 1, 'there')").await;
    world.client.run("CREATE TABLE strict (id int, must int NOT NULL)").await;
    let table = [
        ("insert into booking values (:a, :b, 'x')", Fault::Message),
        ("insert into booking values (:t, :long, 'x')", Fault::Message),
        ("insert into bookings values (:a)", Fault::Statement),
        ("insert into booking valus (:a)", Fault::Statement),
        ("insert into strict (id) values (:a)", Fault::Statement),
        ("insert into strict (id) values (:p * 2)", Fault::Statement),
        ("call nosuch(:a)", Fault::Statement),
    ];
    for (text, fault) in table {
        let mut branch = world.join().await;
        assert_eq!(run(&mut branch, text).await.unwrap_err().fault, fault, "{text}");
        branch.roll_back().await;
    }
    let (mut first, mut second) = (world.join().await, world.join().await);
    run(&mut first, "insert into booking values (1, :a, 'x')").await.unwrap();
    run(&mut second, "insert into booking values (2, :a, 'x')").await.unwrap();
    let (one, other) = tokio::join!(
        run(&mut first, "insert into booking values (2, :a, 'y')"),
        run(&mut second, "insert into booking values (1, :a, 'y')")
    );
    let deadlocks: Vec<Fault> = [one, other].into_iter().filter_map(Result::err).map(|stopped| stopped.fault).collect();
    assert!(deadlocks.contains(&Fault::World), "{deadlocks:?}");
}
