//! Tests of the blame that follows a prepare which is cut short. A rejection would dead-letter good messages (P129).

use std::io;

use futures_util::future::BoxFuture;
use handfast_client::{Blame, Handfast};
use handfast_wire::v1;
use handfast_wire::v1::blame::Kind;

use crate::scripted::{Answer, ScriptedServer, gtrid};

/// Runs any statement but the closing one, which times out.
fn execute<'a>((): &'a mut (), sql: &'a str) -> BoxFuture<'a, io::Result<()>> {
    Box::pin(async move { if sql == "CLOSE" { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) } })
}

#[tokio::test]
async fn a_prepare_that_is_dropped_or_times_out_rejects_nothing() {
    let mut server = ScriptedServer::start().await;
    let handfast = Handfast::connect(&server.url()).await.unwrap();
    let mut peer = server.accept().await;
    for (id, is_answered, kind) in [(gtrid(1), false, Kind::Outage), (gtrid(2), true, Kind::Unknown)] {
        let mut tx = tokio::join!(peer.expect_begin(id), handfast.begin()).1.unwrap();
        let mut database = ();
        let script = async {
            let (request, _) = peer.next().await;
            peer.answer(request, Answer::Enlisted(v1::Enlisted::default())).await;
            let request = peer.expect_commit(id, &[]).await;
            if is_answered {
                peer.answer(request, Answer::Go(v1::Go { sql: vec!["CLOSE".to_owned()], ..v1::Go::default() })).await;
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = script => {}
            result = tx.within("shop", &mut database, execute, async |_| Ok(())) => assert!(result.is_err()),
        }
        assert_eq!(tokio::join!(peer.expect_rollback(id), tx.rollback(Blame::None)).0.kind(), kind);
    }
}
