//! The server's script (P240), run as a client would. The conformance suite runs it with each client's drivers.

use handfast_temp_mariadb::MariadbServer;
use handfast_temp_postgres::{Options, PostgresServer};
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;

use crate::connectors::support::with_client;
use crate::harness::Server;
use crate::harness::session::Session;

/// Registers the database, and returns the script of a join there.
fn script_of(url: &str) -> v1::Script {
    *enlist(url, v1::enlist::Marker::Joined, 0).script.unwrap()
}

fn enlist(url: &str, marker: v1::enlist::Marker, limit_ms: u64) -> v1::Enlisted {
    let server = Server::start();
    server.run(&["resource", "add", "shop", "--database", url]).done();
    with_client(&server, async |_| {
        let mut session = Session::open(server.url()).await;
        let Answer::Begun(begun) = session.request(Ask::Begin(v1::Begin::default())).await else { panic!() };
        let marker = marker.into();
        let enlist = v1::Enlist {
            gtrid: begun.gtrid,
            resource: "shop".into(),
            marker,
            script: true,
            limit_ms,
            ..Default::default()
        };
        let Answer::Enlisted(enlisted) = session.request(Ask::Enlist(enlist)).await else { panic!() };
        enlisted
    })
}

/// The lists as one text, for a transaction with a second left.
fn text(lists: &[&[String]]) -> String {
    let statements = Vec::from_iter(lists.concat().into_iter().filter(|sql| !sql.contains("{level}")));
    statements.join("; ").replace("{gtrid}", &"01".repeat(40)).replace("{ms}", "1000")
}

#[test]
fn p242_a_join_refuses_a_commit_and_leaves_its_session_as_it_was() {
    let database = MariadbServer::start(&[]).unwrap();
    let script = script_of(&database.url());
    let open = text(&[&script.begin, &script.open, &script.mark]);
    assert!(database.sql(&format!("{open}; commit")).unwrap_err().to_string().contains("XAER_RMFAIL"));

    let show = "select @@autocommit, @@wait_timeout, @@max_statement_time";
    let end = text(&[&script.close, &script.commit]);
    let shown = database.sql(&format!("set max_statement_time = 2.5; {open}; {show}; {end}; {show}")).unwrap();
    assert_eq!(Vec::from_iter(shown.lines()), ["0\t4\t2.500000", "1\t28800\t2.500000"]);
    assert_eq!(database.sql(&format!("{}; select @@autocommit", text(&[&script.roll_back]))).unwrap(), "1");
}

#[test]
fn p242_a_join_stores_nothing_before_its_commit() {
    let database = MariadbServer::start(&[]).unwrap();
    let script = script_of(&database.url());
    let failed = text(&[&script.begin, &script.open, &script.mark]);
    database.sql(&failed).unwrap();
    assert_eq!(
        database.sql("select count(*) from handfast_outcome where gtrid like concat(X'0101', '%')").unwrap(),
        "0"
    );
}

#[test]
fn p229_the_opening_sql_refuses_a_table_that_only_the_applications_user_can_write() {
    let database = MariadbServer::start(&[]).unwrap();
    database.sql("create user clerk; grant all on shop.* to clerk; create database archive").unwrap();
    database.sql("create table archive.history (id int) engine = MyISAM").unwrap();
    let url = database.url().replace("app@", "clerk@");
    let (script, within) = (script_of(&url), enlist(&url, v1::enlist::Marker::Within, 0).sql);
    let openings = [text(&[&script.begin, &script.open]), format!("begin; {}", text(&[&within]))];
    for opening in &openings {
        let refused = database.sql(opening).unwrap_err().to_string();
        assert!(refused.contains("handfast_no_rollback archive.history"), "{refused}");
    }
    database.sql("alter table archive.history comment 'needs no rollback'").unwrap();
    for opening in &openings {
        database.sql(opening).unwrap();
    }
}

#[test]
fn p244_a_temporary_table_is_no_sign_of_rows_that_remain() {
    let database = MariadbServer::start(&[]).unwrap();
    let script = script_of(&database.url());
    let (open, undo) = (text(&[&script.begin, &script.open]), text(&[&script.undo[2..]]));
    database
        .sql(&format!(
            "create temporary table basket (id int) engine = MEMORY; {open}; insert into basket values (1); {undo}"
        ))
        .unwrap();
}

#[test]
fn p243_the_database_ends_an_idle_join_and_keeps_a_lower_limit() {
    let database = PostgresServer::start(Options::default()).unwrap();
    let script = script_of(&database.url());
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let (client, connection) = tokio_postgres::connect(&database.url(), tokio_postgres::NoTls).await.unwrap();
        let connection = tokio::spawn(connection);
        client.batch_execute("set statement_timeout = 2500").await.unwrap();
        client.batch_execute(&text(&[&script.begin, &script.open])).await.unwrap();
        assert_eq!(client.query_one("show statement_timeout", &[]).await.unwrap().get::<_, &str>(0), "2500ms");
        let ended = connection.await.unwrap().unwrap_err();
        assert_eq!(ended.code().map(|state| state.code()), Some("25P03"));
    });
}

#[test]
fn p161_a_programs_use_is_no_sign_of_a_copy() {
    let database = MariadbServer::start(&[]).unwrap();
    let open = text(&[&enlist(&database.url(), v1::enlist::Marker::Within, 1000).sql]);
    let refused = database.sql(&format!("begin; {open}; use mysql; rollback; begin; {open}")).unwrap_err();
    assert!(refused.to_string().contains("value of 'handfast_changed_database'"), "{refused}");
}

#[test]
fn p242_a_join_refuses_a_table_lock_that_follows_the_snapshot() {
    let database = PostgresServer::start(Options::default()).unwrap();
    database.psql("create table invoice (number int)").unwrap();
    let script = script_of(&database.url());
    let (open, close) = (text(&[&script.open]), text(&[&script.close, &script.roll_back]));
    let run = |level, work| database.psql(&format!("begin isolation level {level}; {open}; {work}; {close}"));
    assert!(run("repeatable read", "lock table invoice").unwrap_err().to_string().contains("handfast_late_lock"));
    run("repeatable read", "truncate invoice; create table line (id int primary key)").unwrap();
    run("read committed", "lock table invoice").unwrap();
}

#[test]
fn p242_the_guard_of_sqlite_lets_a_query_outlast_a_rollback_to_a_savepoint() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shop.db");
    let connect = || handfast_client::rusqlite::Connection::open(&path).unwrap();
    connect().execute_batch("create table line (id int); insert into line values (1), (2)").unwrap();
    let url = format!("sqlite:{}", path.display());
    let (join, within) = (script_of(&url), enlist(&url, v1::enlist::Marker::Within, 1000));
    let (begin, settings) = (&join.begin, within.script.unwrap().settings);
    let (joined, adopted) =
        (vec![&join.settings, begin, &join.open], vec![begin, &join.mark, &join.open, &join.find_mark]);
    for lists in [joined, adopted, vec![begin, &settings, &within.sql]] {
        let db = connect();
        for sql in lists.into_iter().flatten() {
            db.prepare(&text(&[std::slice::from_ref(sql)])).unwrap().raw_query().next().unwrap();
        }
        let mut lines = db.prepare("select id from line").unwrap();
        let undone = lines.query_map([], |_| db.execute_batch("savepoint line; rollback to line")).unwrap();
        assert_eq!(undone.map(Result::unwrap).count(), 2);
    }
}
