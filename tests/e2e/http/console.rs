//! The web console's pages and forms, tested without a browser.

use std::time::{Duration, Instant};

use crate::harness::{Server, until};
use crate::http::{HttpResponse, receive, request, request_with};

/// Submits a form as a browser would from a page of this origin.
fn submit_from(server: &Server, origin: &str, path: &str, form: &str, cookie: &str) -> HttpResponse {
    let headers = format!("content-type: application/x-www-form-urlencoded\r\n{origin}cookie: {cookie}\r\n");
    request_with(server, &format!("POST {path}"), &headers, form.as_bytes())
}

pub fn submit(server: &Server, path: &str, form: &str) -> HttpResponse {
    submit_from(server, &format!("origin: {}\r\n", server.url()), path, form, "")
}

/// Returns the redirect target of a form submission.
#[track_caller]
fn redirect_target(response: &HttpResponse) -> &str {
    assert_eq!(response.status, 303, "{}", response.body);
    response.header("location").unwrap()
}

#[track_caller]
pub fn shown(server: &Server, path: &str) -> String {
    let page = request(server, &format!("GET {path}"), "");
    assert_eq!(page.status, 200, "{path}: {}", page.body);
    let policy = page.header("content-security-policy").unwrap();
    assert!(policy.starts_with("default-src 'none'; ") && !policy.contains("unsafe"), "{policy}");
    page.body
}

/// The texts of a page that stand between `before` and the next quotation mark.
pub fn values<'p>(page: &'p str, before: &'p str) -> impl Iterator<Item = &'p str> {
    page.split(before).skip(1).map(|rest| rest.split('"').next().unwrap())
}

fn extent_in(page: &str) -> &str {
    values(page, "name=\"extent\" value=\"").next().unwrap()
}

/// Untrusted names and bodies are escaped and never become markup.
#[test]
fn hostile_names_and_bodies_are_shown_and_harmless() {
    let server = Server::start();
    let (queue, encoded) = ("<script>alert(1)<&'", "%3Cscript%3Ealert%281%29%3C%26%27");
    server.run(&["queue", "create", queue]).ok();
    let deep = [b"[".repeat(10_000), b"]".repeat(10_000)].concat();
    let long = b"</pre><img src=x onerror=alert(2)>".repeat(30_000);
    for body in [&b"</pre><script>alert(2)</script>"[..], b"\xff<script>\0", &deep, &long] {
        let headers = "handfast-label: <script>alert(3)</script>\r\n";
        let sent = request_with(&server, &format!("POST /v1/queues/{encoded}/messages"), headers, body);
        assert_eq!(sent.status, 201, "{}", sent.body);
    }
    let list = shown(&server, &format!("/queue?name={encoded}"));
    let places: Vec<String> =
        values(&list, "place=").map(|place| format!("/message?queue={encoded}&place={place}")).collect();
    assert_eq!(places.len(), 4, "{list}");
    let pages = ["/", "/queues", "/queues?search=%3Cscript%3E", "/dead-letters", "/in-doubt"].map(str::to_owned);
    for path in pages.into_iter().chain(places).chain([format!("/queue?name={encoded}")]) {
        let page = shown(&server, &path);
        assert!(!page.contains("alert(1)<&") && !page.contains("<script>") && !page.contains("<img src=x"), "{path}");
        assert!(page.len() < 600_000, "{path} has {} bytes", page.len());
    }
    assert!(shown(&server, "/queues").contains("&#60;script&#62;alert(1)&#60;&#38;&#39;"));
    assert_eq!(server.queue(queue)["messages"], 4, "looking takes none");
}

#[test]
fn s2_forms_of_other_pages_are_refused() {
    let server = Server::start().with_queues(&["orders"]);
    server.run(&["send", "orders", "kept"]).ok();
    let form =
        &format!("do=purge&name=orders&typed=orders&extent={}", extent_in(&shown(&server, "/queue?name=orders")));
    for origin in ["origin: https://evil.example\r\n", "origin: null\r\n", ""] {
        let refused = submit_from(&server, origin, "/queue", form, "");
        assert_eq!(refused.status, 403, "{origin:?}: {}", refused.body);
    }
    assert_eq!(submit(&server, "/queue", "do=purge&name=orders&typed=order").status, 400);
    assert_eq!(server.bodies("orders"), ["kept"]);
    assert_eq!(redirect_target(&submit(&server, "/queue", form)), "queue?name=orders&done=purged&number=1");
    assert_eq!(server.queue("orders")["messages"], 0);
}

#[test]
fn s27_the_user_who_copies_a_request_names_its_response_queue() {
    let server = Server::start().with_queues(&["orders", "payouts"]);
    server.run_all(&["send orders one --response-queue payouts"]);
    let place = values(&shown(&server, "/queue?name=orders"), "place=").next().unwrap().to_owned();
    let message = format!("queue=orders&place={place}");
    assert!(shown(&server, &format!("/message?{message}")).contains(r#"name="reply" value="payouts""#));
    assert_eq!(submit(&server, "/message", &format!("do=copy&{message}")).status, 400);
    submit(&server, "/message", &format!("do=copy&{message}&reply=payouts"));
    assert_eq!(server.bodies("orders"), ["one", "one"]);
}

#[test]
fn forms_make_send_copy_and_return() {
    let server = Server::start();
    assert_eq!(redirect_target(&submit(&server, "/queues", "name=new+orders")), "queue?name=new+orders&done=created");
    submit(&server, "/queue", "do=send&name=new+orders&label=first&body=one%0D%0Atwo");
    let place = values(&shown(&server, "/queue?name=new+orders"), "place=").next().unwrap().to_owned();
    submit(&server, "/message", &format!("do=copy&queue=new+orders&place={place}"));
    assert_eq!(server.bodies("new orders"), ["one\ntwo", "one\ntwo"]);
    for _ in 0..2 {
        let (_, transaction) = receive(&server, "new%20orders");
        let blame = r#"{"blame": "reject", "error": "no such customer"}"#;
        assert_eq!(request(&server, &format!("DELETE /v1/transactions/{transaction}"), blame).status, 200);
    }
    until("both are dead-lettered", || server.queue("dead-letter")["messages"] == 2);
    let page = shown(&server, "/dead-letters");
    assert!(page.contains("no such customer") && page.contains("Return 2"), "{page}");
    let group = values(&page, "name=\"group\" value=\"").next().unwrap();
    let letters = shown(&server, &format!("/dead-letters?group={group}"));
    let letter = values(&letters, "name=\"letter\" value=\"").next().unwrap();
    let dropped = submit(&server, "/dead-letters", &format!("do=drop&letter={letter}"));
    assert_eq!(redirect_target(&dropped), "dead-letters?done=dropped&number=1&held=0");
    let returned = submit(&server, "/dead-letters", &format!("do=return&group={group}&extent={}", extent_in(&page)));
    assert_eq!(redirect_target(&returned), "dead-letters?done=returned&number=1&held=0");
    assert_eq!(server.bodies("new orders"), ["one\ntwo"]);
}

#[test]
fn a_server_with_users_requires_login() {
    let server = Server::start();
    let made = server.run(&["user", "add", "ann", "--output", "json"]).json();
    let key = made["key"].as_str().unwrap();
    assert_eq!(redirect_target(&request(&server, "GET /queues", "")), "sign-in?next=queues");
    for (next, target) in [("queue%3Fname%3Da", "queue?name=a"), ("//example.org/queue", "./"), ("queue%3F%0A", "./")] {
        assert_eq!(redirect_target(&submit(&server, "/sign-in", &format!("key={key}&next={next}"))), target);
    }
    assert!(shown(&server, "/sign-in").contains("Your key"));
    assert_eq!(submit(&server, "/sign-in", "key=hfk_wrong").status, 401);
    let cookie_of = |response: &HttpResponse| {
        assert_eq!(redirect_target(response), "./");
        let set = response.header("set-cookie").unwrap();
        assert!(set.ends_with("; HttpOnly; SameSite=Strict; Max-Age=43200"), "{set}");
        set.split(';').next().unwrap().to_owned()
    };
    let ann = cookie_of(&submit(&server, "/sign-in", &format!("key={key}")));
    let page = request_with(&server, "GET /", &format!("cookie: {ann}\r\n"), b"");
    assert!(page.status == 200 && page.body.contains("ann"), "{}", page.body);
    // Applications authenticate with a key. The console cookie gives no access to the REST API.
    assert_eq!(request_with(&server, "GET /v1/queues", &format!("cookie: {ann}\r\n"), b"").status, 401);

    let link = server.run(&["console"]);
    let secret = link.ok().trim().split_once("/sign-in?").unwrap().1;
    let own = cookie_of(&submit(&server, "/sign-in", secret));
    assert_eq!(submit(&server, "/sign-in", secret).status, 401, "it works once");
    let origin = format!("origin: {}\r\n", server.url());
    assert_eq!(redirect_target(&submit_from(&server, &origin, "/sign-out", "", &own)), "sign-in");
    assert_eq!(request_with(&server, "GET /", &format!("cookie: {own}\r\n"), b"").status, 303);
    server.run(&["user", "remove", "ann"]).done();
    assert_eq!(request_with(&server, "GET /", &format!("cookie: {ann}\r\n"), b"").status, 303, "S6");
}

#[test]
fn queues_are_searched_and_sorted() {
    let server = Server::start();
    for (queue, messages) in [("alpha", ""), ("Beta", "1\n"), ("gamma", "1\n2\n"), ("delta", "")] {
        server.run(&["queue", "create", queue]).done();
        server.run_with(&["send", queue, "--lines"], messages.as_bytes()).done();
    }
    let listed = |path: &str| {
        let page = shown(&server, path);
        let mut found: Vec<(usize, &str)> = ["alpha", "Beta", "gamma", "delta", "dead-letter<"]
            .into_iter()
            .filter_map(|queue| Some((page.find(&format!("queue?name={queue}"))?, queue)))
            .collect();
        found.sort_unstable();
        found.into_iter().map(|(_, queue)| queue).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(listed("/queues"), "alpha Beta delta gamma");
    assert_eq!(listed("/queues?sort=messages"), "gamma Beta alpha delta");
    assert_eq!(listed("/queues?sort=messages&from=1"), "Beta alpha delta");
    assert_eq!(listed("/queues?search=ET"), "Beta");
}

#[test]
#[ignore = "nightly: it makes 100,000 queues"]
fn nightly_a_hundred_thousand_queues_are_listed_quickly() {
    let server = Server::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = handfast_client::Handfast::connect(&server.url()).await.unwrap();
        let create = async |number: u32| {
            let settings = handfast_client::QueueSettings::default();
            client.create_queue(&format!("queue-{number:06}"), settings).await.unwrap();
        };
        for thousand in 0..100 {
            futures_util::future::join_all((0..1000).map(|one| create(thousand * 1000 + one))).await;
        }
    });
    for path in ["/queues", "/queues?sort=messages&from=50000", "/queues?search=queue-0999"] {
        let mut times: Vec<Duration> = (0..20)
            .map(|_| {
                let began = Instant::now();
                assert!(shown(&server, path).contains("queue-0"));
                began.elapsed()
            })
            .collect();
        times.sort_unstable();
        assert!(times[18] < Duration::from_millis(200), "{path}: {times:?}");
    }
}

#[test]
fn the_console_makes_no_claims_about_hidden_data() {
    let server = Server::start().with_queues(&["orders"]);
    assert!(shown(&server, "/").contains("No alerts"));
    server.run(&["send", "orders", "x"]).ok();
    server.run(&["queue", "purge", "orders", "--to-dead-letter"]).ok();
    let header = format!("authorization: Bearer {}\r\n", server.add_user(&["ann"]));
    let claims = ["No alerts", "is ready", "no queues yet", "No transaction", "every database", "are no dead letters"];
    for (path, says) in [
        ("/", "you lack permission: transactions, databases, remotes, disk space, dead letters"),
        ("/queues", "that you have permission to see"),
        ("/dead-letters", "There may be others"),
        ("/in-doubt", "Permission denied"),
    ] {
        let page = request_with(&server, &format!("GET {path}"), &header, b"").body;
        assert!(page.contains(says) && !claims.iter().any(|claim| page.contains(claim)), "{path}: {page}");
    }
}

#[test]
fn dead_letters_that_differ_in_values_are_one_group() {
    let mut server = Server::start().with_queues(&["orders"]);
    let errors = [
        "no client cfbff0d1-9375-5685-968c-48ce8b15ae17",
        "no client ann@example.org",
        "no client 17",
        "no article 'blue shirt'",
    ];
    for error in errors {
        server.run(&["send", "orders", "x"]).ok();
        let (_, transaction) = receive(&server, "orders");
        let blame = format!(r#"{{"blame": "reject", "error": "{error}"}}"#);
        assert_eq!(request(&server, &format!("DELETE /v1/transactions/{transaction}"), &blame).status, 200);
    }
    until("all are dead-lettered", || server.queue("dead-letter")["messages"] == 4);
    server.restart();
    let groups = server.run(&["dead-letter", "groups", "--output", "json"]).json();
    let found: Vec<String> =
        groups.as_array().unwrap().iter().map(|group| format!("{} {}", group["messages"], group["error"])).collect();
    assert_eq!(found, [r#"3 "no client #""#, r##"1 "no article '#'""##]);
    let group = groups[0]["group"].as_str().unwrap();
    let page = shown(&server, &format!("/dead-letters?group={group}"));
    assert_eq!(values(&page, "name=\"letter\" value=\"").count(), 3);
    assert_eq!(server.run(&["dead-letter", "return", "--group", group]).ok(), "3 dead letters returned\n");
    assert_eq!(server.queue("dead-letter")["messages"], 1);
}
