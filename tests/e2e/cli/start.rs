//! Guarantees that hold as soon as a server prints "listening".

use handfast_client::Handfast;
use handfast_temp_postgres::{Options, PostgresServer};

use crate::harness::Server;

#[test]
fn the_start_is_in_the_log_with_address_data_and_version() {
    let server = Server::start();
    let (address, data) = (format!("address={}", server.address()), format!("data={}", server.data().display()));
    let version = format!("version=\"{}\"", env!("CARGO_PKG_VERSION"));
    let log = server.log();
    let is_told = |line: &str| [&address, &data, &version].iter().all(|part| line.contains(part.as_str()));
    assert!(log.lines().any(|line| line.contains("queue manager started") && is_told(line)), "{log}");
}

/// The server attaches its databases before it listens, so that an early transaction does not find them unavailable.
#[test]
fn a_server_that_listens_has_its_databases() {
    let database = PostgresServer::start(Options::default()).unwrap();
    let mut server = Server::start();
    server.run(&["resource", "add", "ledger", "--postgres", &database.url()]).done();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for _ in 0..3 {
        server.restart();
        let first = async { Handfast::connect(&server.url()).await.unwrap().resources().await.unwrap() };
        let resources = runtime.block_on(first);
        assert!(resources[0].is_attached, "{resources:?}");
    }
}
