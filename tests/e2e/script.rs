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
    let server = Server::start();
    server.run(&["resource", "add", "shop", "--database", url]).done();
    with_client(&server, async |_| {
        let mut session = Session::open(server.url()).await;
        let Answer::Begun(begun) = session.request(Ask::Begin(v1::Begin::default())).await else { panic!() };
        let marker = v1::enlist::Marker::Joined.into();
        let enlist =
            v1::Enlist { gtrid: begun.gtrid, resource: "shop".into(), marker, script: true, ..Default::default() };
        let Answer::Enlisted(enlisted) = session.request(Ask::Enlist(enlist)).await else { panic!() };
        *enlisted.script.unwrap()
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
