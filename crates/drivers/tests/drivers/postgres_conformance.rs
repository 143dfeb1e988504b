//! Runs the conformance suite for both PostgreSQL drivers, on a server with unfavourable defaults.

use handfast_drivers::{conformance, driver};
use handfast_protocol::{ResourceKind, ResourceRequest, ResourceResponse};

use crate::postgres_client::PostgresClient;
use crate::world::{IDENTITY, add, drivers, id, ledger, postgres, secrets};

/// Defaults that the sessions have to change for themselves (P12, P13). A commit that they do not flush stays in memory.
const HOSTILE: [(&str, &str); 3] =
    [("synchronous_commit", "off"), ("default_transaction_isolation", "serializable"), ("wal_writer_delay", "10s")];

/// A schema whose name needs quotes, named by the address alone; a blank in `options` is escaped with a backslash.
const SCHEMA: &str = "?options=-csearch_path%3D%22Odd%5C%20Schema%22";

#[tokio::test]
async fn last_resource() {
    let server = postgres(&HOSTILE);
    server.psql("CREATE SCHEMA \"Odd Schema\"").unwrap();
    let address = server.url() + SCHEMA;
    let resource = add(&drivers(), ResourceKind::PostgresMarker, &address).await;
    assert_eq!(resource.schema, "\"Odd Schema\"");
    let client = PostgresClient::with_server(&resource, server).await;
    let driver = driver(&resource, &secrets(&[]));
    for case in conformance::marker(IDENTITY, &ledger(), ResourceKind::PostgresMarker) {
        conformance::run(&case, driver.as_ref(), &client).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

#[tokio::test]
async fn two_phase() {
    let server = postgres(&HOSTILE);
    let resource = add(&drivers(), ResourceKind::PostgresTwoPhase, &server.url()).await;
    assert_eq!(resource.schema, "public");
    let client = PostgresClient::with_server(&resource, server).await;
    let driver = driver(&resource, &secrets(&[]));
    for case in conformance::two_phase(IDENTITY, &ledger(), 64) {
        conformance::run(&case, driver.as_ref(), &client).await.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// A range with more rows than one statement deletes (P14).
#[tokio::test]
async fn p14_a_long_range_is_cleared_whole() {
    let server = postgres(&[]);
    let resource = add(&drivers(), ResourceKind::PostgresMarker, &server.url()).await;
    let outcome = "CASE WHEN sequence % 1000 = 0 THEN 'rolled_back' ELSE 'committed' END";
    let first = id(0).to_gtrid().to_string();
    let before_sequence = &first[..first.len() - 16];
    let rows = format!(
        "INSERT INTO handfast_outcome (gtrid, outcome) SELECT '\\x{before_sequence}'::bytea || int8send(sequence), {outcome} \
         FROM generate_series(1, 2501) AS sequence"
    );
    server.psql(&rows).unwrap();
    let clear = ResourceRequest::ClearMarkers { from: id(1), through: id(2500) };
    assert_eq!(drivers().call(&resource, clear).await, Ok(ResourceResponse::Done));
    let left = "SELECT string_agg(outcome || ' ' || rows, ', ' ORDER BY outcome) \
                FROM (SELECT outcome, count(*) AS rows FROM handfast_outcome GROUP BY outcome) AS left_over";
    assert_eq!(server.psql(left).unwrap(), "committed 1, rolled_back 2");
}
