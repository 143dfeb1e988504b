//! The users and groups of accounts, through the command line, HTTP and definitions.

use serde_json::json;

use super::{Provider, ask, bearer};
use crate::harness::{Server, each};
use crate::http::{request, request_with};

#[test]
fn s32_s33_a_mapped_group_creates_a_user_who_follows_its_tokens() {
    let provider = Provider::start();
    let (mut server, ann) = (provider.server(), provider.token(&json!({})));
    assert_eq!(ask(&server, &ann, "PUT /v1/groups/clerks/oidc/staff/%2Fshop").status, 200);
    server.run_all(&["user oidc-group guests staff guest", "queue grant orders clerks WriteMessage"]);
    let token = |subject: &str, issued: u64, role: &str| {
        let roles = json!({"roles": [role, "unmapped"]});
        provider.token(&json!({"sub": subject, "iat": issued, "preferred_username": "bob@shop", "example.org": roles}))
    };
    let send = |server: &Server, token: String| {
        request_with(server, "POST /v1/queues/orders/messages", &bearer(&token), b"x").status
    };
    let tokens = [(1, "none"), (2, "/shop"), (3, "guest"), (2, "/shop"), (4, "none"), (3, "guest"), (5, "/shop")];
    let statuses = tokens.map(|(issued, role)| send(&server, token("8", issued, role)));
    assert_eq!(statuses, [401, 201, 404, 404, 401, 401, 201]);
    assert_eq!(send(&server, token("9", 1, "guest")), 404);
    ask(&server, &token("8", 5, "/shop"), "PUT /v1/users/ann/oidc/staff/8").refused(403);
    ask(&server, &token("8", 5, "/shop"), "GET /v1/issuers").refused(403);
    for line in ["user key staff:bob_shop", "user oidc staff:bob_shop staff 10", "user leave staff:bob_shop clerks"] {
        assert!(server.run_line(line).refused(1).contains("the identity provider manages"), "{line}");
    }
    assert!(ask(&server, &ann, "GET /user?name=staff:bob_shop").body.contains("clerks"));
    for users in [server.run_line("user list --output json").json(), ask(&server, &ann, "GET /v1/users").json()] {
        let bob = users.as_array().unwrap().iter().find(|user| user["name"] == "staff:bob_shop").unwrap();
        assert_eq!(bob["groups"], json!(["clerks"]));
    }
    assert!(!server.run_line("definitions export").ok().contains(r#"groups = ["clerks"]"#));
    let logins = server.run_line("audit --action user.oidc-login --output json").json();
    assert_eq!(each(&logins, "detail").len(), 5);
    assert!(each(&logins, "detail").contains(&"issuer: staff; subject: 8; values: /shop -> guest"));

    server.stop(rustix::process::Signal::TERM);
    server.start_again();
    let issuer = server.run_line("issuer show staff --output json").json();
    assert_eq!(each(&issuer["accounts"], "user"), ["ann", "staff:bob_shop", "staff:bob_shop-2"]);
    server.run_all(&["user oidc-group clerks staff /shop --remove", "user remove guests"]);
    assert_eq!([token("8", 5, "/shop"), token("9", 1, "guest")].map(|token| send(&server, token)), [401; 2]);
}

#[test]
fn s3_the_first_issuer_turns_authentication_on_for_good() {
    let (provider, mut server) = (Provider::start(), Server::start());
    let settings = json!({"url": provider.url, "audience": "handfast"}).to_string();
    assert!(request(&server, "PUT /v1/issuers/staff", &settings).refused(400).1.contains("locked out"));
    server.run_all(&[&format!("issuer add staff {} --audience handfast", provider.url), "issuer remove staff"]);
    server.stop(rustix::process::Signal::TERM);
    server.start_again();
    request(&server, "GET /v1/queues", "").refused(401);
    let key = bearer(&server.add_user(&["ann", "--administrator"]));
    assert_eq!(request_with(&server, "PUT /v1/issuers/staff", &key, settings.as_bytes()).status, 200);
    assert_eq!(request_with(&server, "GET /v1/issuers", &key, b"").json()[0]["keys"], 1);
}

#[test]
fn definitions_carry_issuers_also_while_the_provider_is_down() {
    let provider = Provider::start();
    let (original, copy) = (provider.server(), Server::start());
    original.run_all(&["user oidc-group clerks staff a", "user oidc-group clerks staff b", "user oidc bob staff 8"]);
    *provider.key_set.lock().unwrap() = json!("down for maintenance");
    let file = original.run_line("definitions export").ok().to_owned();
    let bindings = "users.ann = [\"7\"]\nusers.bob = [\"8\"]\ngroups.clerks = [\"a\", \"b\"]";
    assert!(file.contains(bindings), "{file}");
    let changed = file.replace(bindings, "users.bob = [\"7\"]\ngroups = {}").replace("\"handfast\"", "\"queues\"");
    for file in [file, changed] {
        let path = copy.path("definitions.toml");
        std::fs::write(&path, &file).unwrap();
        copy.run_line(&format!("definitions apply {}", path.display())).done();
        assert_eq!(copy.run_line("definitions export").ok(), file);
    }
}
