//! The command line's flags for keys, encryption and verification.

use serde_json::{Value, json};

use super::{assert_refused, create, key_id, run_as, start_with_keys};
use crate::harness::Server;

/// Writes the keys of the vectors that all clients share, with the trusted ones in `signers/`. Returns the vectors.
pub fn write_vector_keys(server: &Server) -> Value {
    let vectors: Value =
        serde_json::from_str(include_str!("../../../clients/conformance/vectors/crypto.json")).unwrap();
    std::fs::create_dir(server.path("signers")).unwrap();
    let files = [("shop", "public", "signers/shop.pub"), ("bank", "public", "signers/bank.pub")];
    for (name, part, file) in
        files.into_iter().chain([("bank", "private", "bank.key"), ("payroll", "private", "payroll.key")])
    {
        std::fs::write(server.path(file), vectors["keys"][name][part].as_str().unwrap()).unwrap();
    }
    vectors
}

/// Sends the vectors that are read from `orders`, in their order, and returns them.
pub fn send_vectors(server: &Server, vectors: &Value) -> Vec<Value> {
    let is_plain_case = |case: &&Value| {
        let message = &case["message"];
        let is_local = !message["response_queue"].as_str().is_some_and(|queue| queue.contains('@'));
        case["queue"] == "orders" && case["signed_for"].is_null() && is_local
    };
    let cases: Vec<Value> = vectors["messages"].as_array().unwrap().iter().filter(is_plain_case).cloned().collect();
    let record = |case: &Value| {
        let mut message = case["message"].clone();
        let header = |pair: &Value| json!({"name": pair[0], "value": pair[1], "value_encoding": "base64"});
        message["headers"] = message["headers"].as_array().unwrap().iter().map(header).collect();
        (message["body_encoding"], message["correlation_id_encoding"]) = (json!("base64"), json!("base64"));
        message
    };
    let input: Value = cases.iter().map(record).collect();
    server.run_with(&["send", "orders", "--messages"], input.to_string().as_bytes()).done();
    cases
}

#[test]
fn s18_the_shared_vectors_are_verified_or_dead_lettered() {
    let server = Server::start();
    server.run_line("queue create orders").ok();
    let cases = send_vectors(&server, &write_vector_keys(&server));
    let received = server.run_line("receive orders --trust signers --count 100 --output json");
    assert_eq!(received.code, Some(1));
    let sorted = |values: &[Value], pointer: &str| {
        let mut texts: Vec<_> = values.iter().filter_map(|value| Some(value.pointer(pointer)?.to_string())).collect();
        texts.sort();
        texts
    };
    for field in ["signer", "nonce"] {
        let expected = sorted(&cases, &format!("/verify/{field}"));
        assert_eq!(sorted(received.json().as_array().unwrap(), &format!("/{field}")), expected);
    }
    let errors = sorted(&cases, "/verify/error");
    let letters = server.arrived("dead-letter", errors.len());
    assert_eq!(sorted(&letters, "/error"), errors);
    assert!(letters.iter().all(|letter| letter["reason"] == "Rejected"));
}

#[test]
fn s18_a_message_that_is_sent_on_to_another_queue_fails() {
    let server = start_with_keys();
    create(&server, "orders");
    create(&server, "refunds");
    server.run_line("send orders 100 --sign shop.key --label new --header a=1 --priority 5 --key k").ok();
    let exported = server.run_line("peek orders --output json").stdout;
    for queue in ["orders", "refunds"] {
        server.run_with(&["send", queue, "--messages"], &exported).done();
    }
    assert_refused(&server.run_line("receive refunds --verify"), "bad signature: it was signed for queue orders");
    let twice = server.run_line("receive orders --trust shop.pub --count 2 --output json").json();
    assert_eq!((&twice[1]["signer"], &twice[1]["nonce"]), (&json!("shop"), &twice[0]["nonce"]));
}

#[test]
fn a_key_of_the_wrong_kind_is_named() {
    let server = Server::start();
    let vectors = write_vector_keys(&server);
    let rsa = vectors["key_files"].as_array().unwrap().iter().find(|file| file["name"] == "RSA").unwrap();
    std::fs::write(server.path("rsa.key"), rsa["text"].as_str().unwrap()).unwrap();
    server.run_line("queue create orders").ok();
    let table = [
        ("send orders x --sign rsa.key", "a P-256 key is needed"),
        ("send orders x --sign signers/shop.pub", "a private key is needed"),
        ("send orders x --encrypt-to bank.key", "a public key is needed"),
        ("send orders x --encrypt", "handfast queue set orders --recipient FILE"),
        ("receive orders --trust data", "has no file NAME.pub"),
        ("keypair create bank", "bank.key exists already"),
    ];
    for (line, words) in table {
        assert_refused(&server.run_line(line), words);
    }
    assert_eq!(server.bodies("orders"), [""; 0]);
}

#[test]
fn an_exported_ciphertext_is_not_encrypted_again() {
    let server = Server::start();
    for line in ["keypair create payroll", "queue create payroll", "send payroll 100 --encrypt-to payroll.pub"] {
        server.run_line(line).ok();
    }
    let exported = server.run_line("peek payroll --output json").stdout;
    let again = server.run_with(&["send", "payroll", "--messages", "--encrypt-to", "payroll.pub"], &exported);
    assert_refused(&again, "is encrypted already");
    assert_eq!(server.queue("payroll")["messages"], 1);
}

#[test]
fn an_encrypted_message_stays_until_its_key_is_given() {
    let server = start_with_keys();
    server.run_line("queue create payroll --recipient payroll.pub --require encrypted").ok();
    server.run_line("queue grant payroll shop WriteMessage").ok();
    assert_refused(
        &run_as(&server, "shop", "send payroll 100"),
        "payroll takes only encrypted messages; use --encrypt",
    );
    assert_refused(&run_as(&server, "clerk", "send payroll 100 --encrypt"), "does not exist");
    run_as(&server, "shop", "send payroll 100 --encrypt").ok();
    server.run_line("send payroll 200 --encrypt-to clerk.pub").ok();

    let [payroll, clerk] = ["payroll", "clerk"].map(|name| format!("encrypted for key {}", key_id(&server, name)));
    assert_refused(&server.run_line("receive payroll"), &payroll);
    assert_refused(&server.run_line("receive payroll --decrypt shop.key"), &payroll);
    assert!(server.run_line("peek payroll").ok().contains(&payroll));
    let both = server.run_line("peek payroll --decrypt payroll.key --decrypt clerk.key --output json").json();
    assert_eq!((&both[0]["body"], &both[1]["body"]), (&json!("100"), &json!("200")));
    let first = server.run_line("receive payroll --decrypt payroll.key --count 2");
    assert!(first.code == Some(1) && first.text() == "100\n" && first.stderr.contains(&clerk), "{first:?}");
    let left = server.run_line("receive payroll --output json").json();
    assert_eq!((&left[0]["encrypted_for"], &left[0]["attempts"]), (&json!(key_id(&server, "clerk")), &json!(0)));
}

#[test]
fn a_repeated_send_is_recognized_despite_its_random_bytes() {
    let server = start_with_keys();
    create(&server, "payroll --require both --recipient payroll.pub");
    create(&server, "orders");
    let send = |line: &str| server.run_line(&format!("send {line} --sign shop.key --output json"));
    for line in ["payroll 1 --encrypt --once pay", "orders 1 --once order"] {
        assert_eq!(send(line).json()["id"], send(line).json()["id"]);
    }
    assert_eq!(send("orders 2 --once order").code, Some(1));
    let import = |key: &str| {
        let line = format!("send payroll --csv --producer may {key} --sign shop.key --encrypt");
        server.run_with(&line.split(' ').collect::<Vec<_>>(), b"id\n7\n8\n")
    };
    assert!(import("--key-from id").refused(2).contains("keys are not encrypted"));
    for _ in 0..2 {
        import("--key may").done();
    }
    let bodies = server.run_line("receive payroll --verify --decrypt payroll.key --count 9");
    assert_eq!(bodies.ok(), "1\n{\"id\":7}\n{\"id\":8}\n");
}
