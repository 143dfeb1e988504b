//! The Rust client's worker, against a real server and PostgreSQL.

mod failures;
mod lifecycle;
mod snippets;

use handfast_client::{Handfast, NewResource, ResourceKind};
use handfast_temp_postgres::{Options, PostgresServer};

use crate::harness::Server;

async fn start() -> (Server, Handfast) {
    let server = Server::start().with_queues(&["orders", "shipments"]);
    let hf = Handfast::connect(&server.url()).await.unwrap();
    (server, hf)
}

async fn add_shop(hf: &Handfast) -> PostgresServer {
    let postgres = PostgresServer::start(Options::default()).unwrap();
    postgres.psql("create table booking (body text unique deferrable initially deferred)").unwrap();
    hf.add_resource(NewResource::new("shop", ResourceKind::PostgresMarker, postgres.url())).await.unwrap();
    postgres
}

fn booked(postgres: &PostgresServer) -> String {
    postgres.psql("select string_agg(body, ' ' order by body) from booking").unwrap().trim().to_owned()
}
