//! Which tokens and issuers the server accepts, and how it follows a provider's keys.

use std::sync::atomic::Ordering;
use std::time::Instant;

use serde_json::json;

use super::{Provider, ask, bearer, new_key, now};
use crate::harness::{Run, until};
use crate::http::request_with;

const LIST: &str = "GET /v1/queues";

#[test]
fn s34_only_a_current_access_token_for_this_server_is_accepted() {
    let (provider, other) = (Provider::start(), Provider::start());
    let server = provider.server();
    server.run_all(&[&format!("issuer add other {} --audience handfast", other.url)]);
    let (claims, header) = (|claims| provider.token(&claims), |header| provider.token_with(&header, &json!({})));
    for token in [
        claims(json!({"exp": now() - 1, "nbf": now() + 50})),
        claims(json!({"typ": "Bearer", "aud": ["console", "handfast"], "padding": "x".repeat(8_500)})),
        header(json!({"typ": "application/AT+JWT", "kid": null})),
    ] {
        assert_eq!(ask(&server, &token, LIST).status, 200);
        assert!(Run::of(server.command(&["queue", "list"]).env("HANDFAST_KEY", token)).ok().contains("orders"));
    }
    let expired = claims(json!({"exp": now() - 61}));
    let of_other_key = other.token_with(&json!({"kid": provider.key_id()}), &json!({"iss": provider.url}));
    let fetches = provider.fetches.load(Ordering::Relaxed);
    until("the server looks for a new key with that ID", || {
        ask(&server, &of_other_key, LIST).refused(401);
        provider.fetches.load(Ordering::Relaxed) > fetches
    });
    for (token, words) in [
        (expired.clone(), "expired at"),
        (header(json!({"alg": "none"})), "algorithm"),
        (header(json!({"alg": "HS256"})), "algorithm"),
        (header(json!({"alg": "RS256"})), "algorithm"),
        (header(json!({"crit": ["b64"]})), "crit"),
        (header(json!({"typ": "logout+jwt"})), "another purpose"),
        (claims(json!({"iss": format!("{}/", provider.url)})), "not registered"),
        (claims(json!({"aud": "account"})), "audience"),
        (claims(json!({"aud": null})), "audience"),
        (claims(json!({"aud": ["console", "handfast"]})), "ID token"),
        (claims(json!({"typ": "ID"})), "ID token"),
        (claims(json!({"nonce": "n"})), "ID token"),
        (claims(json!({"cnf": {"jkt": "x"}})), "proof of possession"),
        (claims(json!({"exp": null})), "claim exp"),
        (claims(json!({"nbf": now() + 600})), "not valid yet"),
        (claims(json!({"sub": 7})), "claim sub"),
        (claims(json!({"sub": "8", "preferred_username": "ann"})), "has no user"),
        (claims(json!({"padding": "x".repeat(9_300)})), "12 KiB"),
        (other.token(&json!({})), "has no user"),
        (of_other_key, "signature"),
        ("a.b.c.d.e".to_owned(), "not a signed"),
    ] {
        let (_, detail) = ask(&server, &token, LIST).refused(401);
        assert!(detail.contains(words), "{words}: {detail}");
    }
    let renewing = |token: &str| request_with(&server, LIST, &(bearer(token) + "handfast-renews: 1\r\n"), b"").status;
    assert_eq!([renewing(&expired), renewing(&claims(json!({})))], [503, 200]);
    until("the log has the cause", || server.log().contains("the token expired at"));
    assert!(!server.log().contains("eyJ"));
}

#[test]
fn s35_keys_follow_a_rotation_and_outlast_an_outage() {
    let mut provider = Provider::start();
    let (server, of_outage) = (provider.server(), provider.server());
    let old = provider.token(&json!({}));
    provider.key = new_key();
    let new = provider.token(&json!({}));

    *provider.key_set.lock().unwrap() = json!("down for maintenance");
    until("the outage shows", || {
        assert_eq!(ask(&of_outage, &new, LIST).header("retry-after"), Some("1"));
        ask(&of_outage, &old, "GET /metrics").body.contains("handfast_issuers_failing 1")
    });
    assert!(of_outage.run_line("issuer show staff").ok().contains("is not a key set"));
    assert!(ask(&of_outage, &old, "GET /").body.contains("The identity provider staff is unusable"));
    drop(of_outage);

    provider.publish();
    until("the new key counts", || ask(&server, &new, LIST).status == 200);
    let (before, began) = (provider.fetches.load(Ordering::Relaxed), Instant::now());
    (0..20).for_each(|_| assert_eq!(ask(&server, &old, LIST).status, 503));
    assert!((provider.fetches.load(Ordering::Relaxed) - before) as u64 <= 1 + began.elapsed().as_secs() / 10);
}

#[test]
fn an_issuer_that_cannot_work_is_refused() {
    let (provider, other) = (Provider::start(), Provider::start());
    let (server, url) = (provider.server(), &other.url);
    let (tls, ca) = (url.replace("http:", "https:"), server.path("ca.pem"));
    std::fs::write(&ca, rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
    for (line, words) in [
        (format!("new {url}/realm"), "status 404"),
        (format!("new {url}/"), "must be exactly that"),
        (format!("new {url}?realm=1"), "without a query"),
        (format!("new {tls} --ca {}", ca.display()), "private key"),
        (format!("new {url} --console-client handfast"), "must differ"),
        (format!("new {}", provider.url), "another issuer"),
        (format!("staff {url}"), "another URL"),
        (format!("a:b {url}"), "1 to 32 letters"),
    ] {
        let run = server.run_line(&format!("issuer add {line} --audience handfast"));
        assert!(run.refused(1).contains(words), "{line}: {}", run.refused(1));
    }
    assert_eq!(server.run_line("issuer list --output json").json().as_array().unwrap().len(), 1);
}
