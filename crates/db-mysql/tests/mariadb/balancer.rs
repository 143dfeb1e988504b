//! Tests with two database servers behind one address, as with a load balancer.

use std::sync::Arc;
use std::time::Duration;

use handfast_db::DatabaseBranch;
use handfast_temp_mariadb::MariadbServer;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::client::World;

/// Leads each connection to the next of the servers. Gives its own address.
async fn balance(urls: [String; 2]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Looking for TLS takes a login of its own, which would take the first turn.
    let address = format!("mysql://app@{}/shop?ssl-mode=DISABLED", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for url in urls.iter().cycle() {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = TcpStream::connect(url.split(['@', '/']).nth(3).unwrap()).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    address
}

async fn connect(url: &str) -> Conn {
    Conn::from_url(format!("{url}?prefer_socket=false")).await.unwrap()
}

#[tokio::test]
async fn a_cancelled_statement_is_ended_at_its_own_node_only() {
    let (mut world, other) = (World::new(&[]).await, MariadbServer::start(&[]).unwrap());
    let (own, id) = (world.resource.address.clone(), world.resource.id);
    other.sql(&format!("CREATE TABLE handfast_resource SELECT '{id}' AS resource_id")).unwrap();
    // The other node's numbers have to be behind, and it has to be older than the session.
    while connect(&own).await.id() < 50 {}
    sleep(Duration::from_secs(2)).await;
    Arc::make_mut(&mut world.resource).address = balance([own.clone(), other.url()]).await;

    let mut branch = world.join().await;
    let session: u32 = branch.exec_first("select connection_id()", ()).await.unwrap().unwrap();
    let mut bystander = connect(&other.url()).await;
    while bystander.id() < session {
        bystander = connect(&other.url()).await;
    }
    assert_eq!(bystander.id(), session);
    let slow = branch.exec_drop("select benchmark(10000000000, sha2(rand(), 256))", ());
    assert!(timeout(Duration::from_millis(300), slow).await.is_err());
    branch.roll_back().await;

    bystander.ping().await.unwrap();
    let (mut look, sessions) =
        (connect(&own).await, format!("SELECT 1 FROM information_schema.processlist WHERE id = {session}"));
    let ended = async {
        while look.query_first::<u8, _>(&sessions).await.unwrap().is_some() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(30), ended).await.unwrap();
}
