//! Sessions and transactions whose first token expires.

use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;
use handfast_wire::v1::reply::Answer;
use handfast_wire::v1::request::Ask;
use serde_json::json;

use super::{Provider, ask, bearer, now};
use crate::harness::session::{Session, commit};
use crate::harness::{Server, until};

fn begin() -> Ask {
    Ask::Begin(v1::Begin { timeout_ms: 600_000, ..v1::Begin::default() })
}

/// Returns a session that holds a message, and the id of its transaction.
async fn holding(server: &Server, token: &str) -> (Session, String) {
    let mut session = Session::upgraded_with(server.address(), &bearer(token)).await;
    let gtrid = session.begin(600_000).await;
    session.receive(&gtrid).await;
    (session, gtrid)
}

#[test]
fn s36_a_session_lasts_as_long_as_it_is_renewed() {
    let provider = Provider::start();
    let server = provider.server();
    server.run_all(&["queue set orders --max-abandoned 1", "user oidc bob staff 8"]);
    server.run_all(&["send orders renewed", "send orders finished", "send orders interrupted", "send orders http"]);
    let (short, long) = (provider.token(&json!({"exp": now() - 54})), provider.token(&json!({})));
    let renew = |token| Ask::RenewToken(v1::RenewToken { token });
    provider.runtime.block_on(async {
        let (mut renewed, first) = holding(&server, &short).await;
        let (mut finished, second) = holding(&server, &short).await;
        let (mut interrupted, _) = holding(&server, &short).await;
        let over_http = ask(&server, &short, "POST /v1/queues/orders/receive");
        assert!(matches!(renewed.request(renew(long.clone())).await, Answer::Done(_)));
        let of_bob = renew(provider.token(&json!({"sub": "8"})));
        assert!(matches!(interrupted.request(of_bob).await, Answer::Refusal(_)));

        until("the token expires", || ask(&server, &short, "GET /v1/queues").status == 401);
        while !matches!(finished.request(begin()).await, Answer::Refusal(it) if it.code() == Code::Stopping) {}
        assert!(matches!(finished.request(commit(&second, &[])).await, Answer::Outcome(_)));
        interrupted.closed().await;

        assert!(matches!(renewed.request(commit(&first, &[])).await, Answer::Outcome(_)));
        assert!(matches!(renewed.request(begin()).await, Answer::Begun(_)));
        let transaction = over_http.header("handfast-transaction").unwrap();
        assert_eq!(ask(&server, &long, &format!("POST /v1/transactions/{transaction}/commit")).status, 200);
        server.run_all(&["user oidc ann staff 7 --remove"]);
        renewed.closed().await;
    });
    // A blame would have made it a dead letter.
    assert_eq!(server.bodies("orders"), ["interrupted"]);
}
