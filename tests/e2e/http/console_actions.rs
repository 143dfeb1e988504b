//! What an operator on call sees and does in the console. `browser.rs` presses the same buttons in Chromium.

use serde_json::json;

use crate::harness::{Server, until};
use crate::http::console::values;
use crate::http::visitor::Visitor;
use crate::http::{receive, request_with};

const HOSTILE: &str = "<img src=x>\"'&";

fn key_in(page: &str) -> &str {
    page.split_once("HANDFAST_KEY=").unwrap().1.split('<').next().unwrap()
}

#[test]
fn a_queue_is_edited_moved_and_deleted() {
    let server = Server::start();
    let (visitor, orders) = (Visitor::new(&server), "queue?name=orders");
    server.run_all(&["queue create orders --quota 1GiB --retry 1s,10s --ttbr 1h", "queue create spare"]);
    server.run_with(&["send", "orders", "--lines"], b"1\n2\n3\n").done();
    visitor.press(orders, "Save settings", &[], "0 settings changed");
    visitor.press(orders, "Save settings", &[("set-label", "x"), ("set-quota", "5G")], "Nothing was changed: quota");
    let edits = [("set-label", HOSTILE), ("set-max-attempts", "9"), ("set-ttbr", "")];
    assert!(!visitor.press(orders, "Save settings", &edits, "3 settings changed").contains("<img src=x"));
    let queue = server.queue("orders");
    let settings = json!([queue["label"], queue["max_attempts"], queue["ttbr_ms"], queue["quota"]]);
    assert_eq!(settings, json!([HOSTILE, 9, null, 1 << 30]));

    visitor.press(orders, "Move", &[("to", "spare"), ("count", "-1")], "Nothing was moved");
    visitor.press(orders, "Move", &[("to", "spare"), ("count", "2")], "2 messages moved");
    assert_eq!(server.bodies("spare"), ["1", "2"]);
    visitor.press(orders, "Delete queue", &[("typed", "spare")], "Nothing was deleted");
    visitor.press(orders, "Delete queue", &[("typed", "orders")], "Queue deleted");
    visitor.press("queue?name=spare", "Delete queue", &[("typed", "spare"), ("fate", "discard")], "Queue deleted");
    assert_eq!((visitor.open(orders).status, server.bodies("dead-letter")), (404, vec!["3".to_owned()]));
}

#[test]
fn scheduled_and_journaled_messages_are_listed() {
    let server = Server::start();
    let visitor = Visitor::new(&server);
    server.run_all(&["queue create orders --journal 1d", "send orders earlier", "receive orders"]);
    server.run_all(&["send orders tomorrow --after 24h", "send orders current"]);
    visitor.sees("queue?name=orders%2Blater", &["tomorrow", "Due", "in 24 h"]);
    let journal = "queue?name=orders%2Bjournal";
    let place = values(&visitor.page(journal), "place=").next().unwrap().to_owned();
    let message = format!("message?queue=orders%2Bjournal&place={place}");
    visitor.sees(&message, &["earlier", "by transaction"]);
    visitor.press(&message, "Send a copy", &[], "Copy sent");
    visitor.press(journal, "Purge queue", &[("typed", "orders")], "Nothing was deleted");
    visitor.press(journal, "Purge queue", &[("typed", "orders+journal")], "1 message deleted");
    assert_eq!(server.bodies("orders"), ["current", "earlier"]);
    let (_, transaction) = receive(&server, "orders");
    visitor.sees("queue?name=orders", &["locked</b>", &transaction]);
    visitor.press("queue?name=orders", "Purge queue", &[("typed", "orders")], "2 messages dead-lettered");
    assert_eq!(server.bodies("dead-letter").len(), 2);
}

#[test]
fn subscriptions_are_changed_and_a_suspended_one_raises_an_alert() {
    let server = Server::start();
    let (ann, prices) = (Visitor::added(&server, &["ann", "--administrator"]), "queue?name=prices");
    let shop = Visitor::added(&server, &["shop"]);
    ann.press("queues", "Create", &[("name", "prices"), ("topic", "on")], "Subscribe a queue");
    ann.press(
        prices,
        "Grant",
        &[("user", "shop"), ("right", "ReceiveMessage"), ("right", "GetQueueProperties")],
        "Permissions changed",
    );
    shop.press("queues", "Create", &[("name", "emea")], "Queue created");
    let entered = [("queue", "emea"), ("where", "region=emea\r\npriority>=5\r\n")];
    shop.press(prices, "Subscribe", &entered, "priority&#62;=5 and region=emea");
    ann.press(prices, "Revoke", &[("user", "shop"), ("right", "ReceiveMessage")], "suspended");
    until("the overview has the alert", || ann.page("").contains("1 subscription is suspended"));
    ann.sees("", &["emea gets no copies from prices, because shop lacks a permission"]);
    ann.press(prices, "Remove subscription", &[], "No queue that you may see is subscribed");
}

#[test]
fn users_groups_keys_and_permissions_are_managed() {
    let server = Server::start();
    server.run_all(&["queue create orders"]);
    // The first user ends the session in which it is created.
    let first = Visitor::new(&server).press("users", "Add user", &[("name", "ann"), ("administrator", "on")], "hfk_");
    let (ann, page) = (Visitor::with_key(&server, key_in(&first)), "user?name=Shop");
    let added = ann.press("users", "Add user", &[("name", "Shop"), ("label", HOSTILE), ("expires", "90d")], "hfk_");
    let shop = Visitor::with_key(&server, key_in(&added));
    assert!(!ann.page(page).contains("<img src=x") && ann.page(page).contains("in 90 days"));
    ann.sees("user?name=Shop&queue=orders", &["tells Shop that this queue does not exist"]);

    ann.press("users", "Add group", &[("name", HOSTILE)], "Group created");
    assert!(!ann.press(page, "Join", &[("group", HOSTILE)], "Groups changed").contains("<img src=x"));
    ann.press("queue?name=orders", "Grant", &[("user", HOSTILE), ("right", "WriteMessage")], "Permissions changed");
    ann.sees("user?name=Shop&queue=orders", &["<dd>WriteMessage"]);
    for hidden in ["users", page, "resources", "remotes"] {
        assert!(shop.open(hidden).status == 403 && !shop.page("").contains(&format!("href=\"{hidden}")), "{hidden}");
    }
    ann.press("users", "Grant", &[("user", HOSTILE), ("right", "GetPermissions")], "Permissions changed");
    assert!(!shop.page(page).contains("Create key"));
    assert_eq!(shop.submit("user", "do=key&name=ann").status, 403);
    ann.press(page, "Leave group", &[], "only in the group everyone");
    assert_eq!(shop.open("users").status, 403);

    ann.press(page, "Revoke key", &[], "has no valid key");
    assert_eq!(shop.open("").status, 303);
    ann.press(page, "Create key", &[("expires", "soon")], "No key was created");
    Visitor::with_key(&server, key_in(&ann.press(page, "Create key", &[], "hfk_"))).page("");
    ann.press(page, "Remove Shop", &[("typed", "ann")], "Nothing was deleted");
    ann.press(page, "Remove Shop", &[("typed", "Shop")], "removed");
    assert_eq!(ann.open(page).status, 404);
}

#[test]
fn the_last_administrator_cannot_lock_itself_out() {
    let server = Server::start();
    let (ann, page) = (Visitor::added(&server, &["ann", "--administrator"]), "user?name=ann");
    ann.press(page, "Leave group", &[], "is the last administrator");
    ann.press(page, "Remove ann", &[("typed", "ann")], "is the last administrator");
    server.run_all(&["user add bob --administrator"]);
    assert_eq!(ann.submit("user", "do=leave&name=ann&group=administrators").status, 303);
    server.run_all(&["user leave bob administrators"]);
}

#[test]
fn queue_lists_follow_the_grants_of_a_user_its_groups_and_everyone() {
    let server = Server::start();
    let shop = Visitor::added(&server, &["shop"]);
    server.run_all(&["user add clerk", "user add-group till", "user join shop till"]);
    let grants = [
        ("of-user", "shop GetQueueProperties", true),
        ("of-group", "till GenericRead", true),
        ("of-all", "everyone GenericWrite", true),
        ("of-other", "clerk FullControl", false),
        ("of-sender", "shop WriteMessage", false),
    ];
    for (queue, grant, _) in grants {
        server.run_all(&[&format!("queue create {queue}"), &format!("queue grant {queue} {grant}")]);
    }
    for list in [shop.page("queues"), shop.open("v1/queues").body] {
        grants.iter().for_each(|(queue, _, is_seen)| assert_eq!(list.contains(queue), *is_seen, "{queue}: {list}"));
    }
}

#[test]
fn a_database_that_is_down_is_explained() {
    let server = Server::start();
    let (visitor, ledger) = (Visitor::new(&server), "resource?name=ledger");
    server.run_all(&["resource add ledger --sqlite ledger.db"]);
    until("it is available", || visitor.page("resources").contains(">available<"));
    assert!(!visitor.press(ledger, "Test", &[], ">passed<").contains(">failed<"));
    std::fs::rename(server.path("ledger.db"), server.path("moved.db")).unwrap();
    visitor.press(ledger, "Test", &[], ">failed<");
    until("the overview leads to it", || visitor.page("").contains(ledger));
    visitor.sees(ledger, &[">unavailable<", "ledger.db", "The server keeps retrying"]);
}

#[test]
fn a_cut_link_is_explained_and_its_remote_is_paused_and_adopted() {
    let (server, mut berlin) = (Server::start(), Server::start());
    let (visitor, page) = (Visitor::new(&server), "remote?name=berlin");
    berlin.run_all(&["queue create parcels"]);
    server.run_all(&[&format!("remote add berlin {}", berlin.url())]);
    visitor.press(page, "Pause", &[], ">paused<");
    server.run_all(&["send parcels@berlin one"]);
    visitor.sees(page, &["parcels@berlin", "until you resume it"]);
    visitor.press(page, "Test", &[], ">passed<");
    visitor.press(page, "Resume", &[], "Delivery resumed");
    until("it is delivered", || {
        berlin.bodies("parcels") == ["one"] && visitor.page(page).contains("messages</dt><dd>0<")
    });

    berlin.kill();
    until("the overview leads to it", || visitor.page("").contains(page));
    until("the cause is known", || visitor.page(page).contains("cannot be reached"));
    let shown = visitor.page(page);
    assert!(!shown.contains("handfast serve") && !shown.contains("connect error: tcp connect error"), "{shown}");
    server.run_all(&["send parcels@berlin two"]);
    visitor.press(page, "Test", &[], "berlin does not answer");
    // Another server takes the address.
    let other = Server::start_at(berlin.address());
    other.run_all(&["queue create parcels"]);
    assert_eq!(visitor.submit("remote", "do=retry&name=berlin").status, 303);
    until("delivery stops", || visitor.page("remotes").contains(">stopped<"));
    visitor.press(page, "Adopt berlin", &[], "Remote adopted");
    until("it is delivered", || other.bodies("parcels") == ["two"]);
}

#[test]
fn a_consumer_that_hangs_is_found_and_its_connection_closed() {
    let server = Server::start();
    server.run_all(&["queue create orders", "send orders stuck"]);
    let (ann, shop) = (Visitor::added(&server, &["ann", "--administrator"]), Visitor::added(&server, &["shop"]));
    server.run_all(&["queue grant orders shop GenericRead"]);
    let headers = format!("{}user-agent: {HOSTILE}\r\n", shop.headers());
    assert_eq!(request_with(&server, "POST /v1/queues/orders/receive", &headers, b"").status, 200);
    let queue = ann.page("queue?name=orders");
    let connection = format!("connection?id={}", values(&queue, "connection?id=").next().unwrap());
    let message = format!("message?queue=orders&place={}", values(&queue, "place=").next().unwrap());
    for link in ["queue?name=orders", "connections?holding=on", "connections?user=shop", &message, &connection] {
        let page = ann.page(link);
        assert!(page.contains("shop at 127.0.0.1") && page.contains("&#60;img src=x"), "{link}: {page}");
    }
    ann.sees("connections?user=ann&holding=on", &["0 connections"]);
    ann.sees("", &["Version ", "Memory", "Disk", "<meter"]);
    assert!(!shop.page("").contains("Memory") && shop.open("connections").status == 403);
    server.run_all(&["user grant shop GetProperties"]);
    assert_eq!(shop.submit("connection", connection.split_once('?').unwrap().1).status, 403);
    ann.press(&connection, "Close connection", &[], "Connection closed");
    until("the message is free", || server.queue("orders")["locked"] == 0);
    assert_eq!(server.bodies("orders"), ["stuck"]);
}

#[test]
fn messages_are_found_and_removed_one_by_one() {
    let server = Server::start();
    server.run_all(&["queue create orders", "send orders dead --label order-1", "queue purge orders --to-dead-letter"]);
    server.run_all(&["send orders due --label order-2 --after 1h", "send orders now --label order-3"]);
    server.run_all(&["send orders kept --label invoice-1"]);
    let (ann, shop) = (Visitor::added(&server, &["ann", "--administrator"]), Visitor::added(&server, &["shop"]));
    shop.sees("search?text=order-", &["No message matches", "only the queues whose messages you may view"]);
    assert!(!ann.page("search?text=%3Cimg+src%3Dx%3E").contains("<img src=x"));
    for link in ["", "dead-letters", "dead-letters?group=all"] {
        ann.sees(link, &["Queue purged."]);
    }
    let found = ann.page("search?text=order-");
    let links: Vec<String> =
        values(&found, "href=\"message").map(|rest| format!("message{rest}").replace("&amp;", "&")).collect();
    assert_eq!(links.len(), 3, "{found}");
    for link in links {
        match link.contains("dead-letter") {
            true => ann.press(&link, "Discard dead letter", &[], "1 dead letter discarded"),
            false => ann.press(&link, "Remove message", &[], "Message removed"),
        };
    }
    ann.sees("search?text=order-", &["No message matches"]);
    assert_eq!(server.bodies("orders"), ["kept"]);
}

#[test]
fn an_owner_is_not_shown_with_a_revoked_permission() {
    let server = Server::start();
    let ann = Visitor::added(&server, &["ann", "--administrator"]);
    server.run_all(&["user add shop", "queue create orders", "queue owner orders shop"]);
    server.run_all(&["queue revoke orders shop FullControl"]);
    let page = ann.page("user?name=shop&queue=orders");
    assert!(page.contains("ChangeQueuePermissions") && !page.contains("FullControl"), "{page}");
}

#[test]
fn a_user_who_was_refused_is_explained() {
    let server = Server::start();
    server.run_all(&["queue create payroll"]);
    let (ann, shop) = (Visitor::added(&server, &["ann", "--administrator"]), Visitor::added(&server, &["shop"]));
    ann.press("queue?name=payroll", "Save settings", &[("set-audit", "refused"), ("set-label", HOSTILE)], "2 settings");
    assert_eq!(shop.open("audit").status, 403);
    assert!(shop.page("").contains("refused requests") && !ann.page("").contains("was refused"));
    assert_eq!(request_with(&server, "POST /v1/queues/payroll/messages", shop.headers(), b"x").status, 404);
    until("the overview has the alert", || ann.page("").contains("shop was refused access to payroll"));
    let refusals = ann.page("audit?action=access.refused&user=shop&queue=payroll&since=1h");
    assert!(refusals.contains("WriteMessage") && !refusals.contains("user.add <"), "{refusals}");
    assert!(refusals.contains("href=\"queue?name=payroll#actions\""), "{refusals}");
    ann.sees("audit?user=ann", &["queue.set <", "&#60;img src=x", "127.0.0.1"]);
    ann.sees("audit?until=1d", &["No record matches"]);
    assert_eq!(ann.open("audit?since=yesterday").status, 400);
}

#[test]
fn opening_an_audited_queue_records_no_refusal() {
    let server = Server::start();
    let (viewer, reader) = (Visitor::added(&server, &["viewer"]), Visitor::added(&server, &["reader"]));
    server.run_all(&["queue create payroll --audit refused --order key", "send payroll wages --key ann"]);
    server.run_all(&["queue grant payroll viewer GetQueueProperties", "queue grant payroll reader GenericRead"]);
    for link in ["queue?name=payroll", "queue?name=payroll%2Blater", "queue?name=payroll%2Bjournal"] {
        viewer.sees(link, &["Viewing these messages requires"]);
    }
    reader.sees("queue?name=payroll", &["wages", "<summary>Permissions"]);
    // Refusals are written in batches, so this one shows that the earlier ones would have been written.
    assert_eq!(request_with(&server, "POST /v1/queues/payroll/messages", viewer.headers(), b"x").status, 403);
    let refusals = || server.run(&["audit", "--action", "access.refused", "--output", "json"]).json();
    until("the send is recorded", || refusals().to_string().contains("WriteMessage"));
    assert_eq!(refusals().as_array().unwrap().len(), 1, "{}", refusals());
}

#[test]
fn a_signer_is_named_only_after_verification() {
    let server = Server::start();
    server.run_all(&["queue create payroll", "keypair create ann", "keypair create payroll"]);
    server.run_all(&["send payroll confidential --sign ann.key --encrypt-to payroll.pub"]);
    let (ann, user) = (Visitor::added(&server, &["ann", "--administrator"]), "user?name=ann");
    let queue = ann.page("queue?name=payroll");
    assert!(queue.contains("(encrypted for key "), "{queue}");
    let message = format!("message?queue=payroll&place={}", values(&queue, "place=").next().unwrap());
    ann.sees(&message, &[">not verified<", "is not registered", "Encrypted for key"]);
    let file = |name: &str| std::fs::read_to_string(server.path(name)).unwrap().replace('\n', "\r\n");
    ann.press(user, "Register key", &[("pem", &file("ann.key"))], "Request failed");
    ann.press(user, "Register key", &[("pem", &file("ann.pub"))], "Signing keys changed");
    ann.sees(&message, &[">verified<", "Signed by ann"]);

    let mut forged = request_with(&server, "GET /v1/queues/payroll/messages", ann.headers(), b"").json();
    forged[0]["label"] = "forged".into();
    let headers = format!("{}content-type: application/vnd.handfast+json\r\n", ann.headers());
    assert_eq!(
        request_with(&server, "POST /v1/queues/payroll/messages", &headers, forged.to_string().as_bytes()).status,
        201
    );
    let place = values(&ann.page("queue?name=payroll"), "place=").last().unwrap().to_owned();
    let page = ann.page(&format!("message?queue=payroll&place={place}"));
    assert!(page.contains("changed after it was signed") && !page.contains("Signed by"), "{page}");
    ann.press(user, "Drop signing key", &[], "It still verifies");
    ann.sees(&message, &["Signed by ann"]);
}

#[test]
fn definitions_are_exported_compared_and_applied() {
    let (old, new) = (Server::start(), Server::start());
    old.run_all(&[
        "queue create orders --max-attempts 9",
        &format!("queue set orders --label {}", HOSTILE.replace(' ', "/")),
    ]);
    let file = Visitor::new(&old).press("definitions", "Download definitions", &[], "orders");
    let visitor = Visitor::new(&new);
    visitor.press("definitions", "Show the difference", &[("file", "\n[[queue")], "line 2");
    let compared = visitor.press("definitions", "Show the difference", &[("file", &file)], "would make 1 change");
    assert!(!compared.contains("<img/src=x") && visitor.open("queue?name=orders").status == 404);
    visitor.press_in(&compared, "Apply these changes", &[], "1 change applied");
    assert_eq!(new.queue("orders")["label"], old.queue("orders")["label"]);
    visitor.press("definitions", "Show the difference", &[("file", &file)], "already matches");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_of_very_many_queues_has_their_alerts() {
    let mut server = Server::start();
    let client = handfast_client::Handfast::connect(&server.url()).await.unwrap();
    let create = async |number| client.create_queue(&format!("queue-{number}"), Default::default()).await.unwrap();
    for hundred in 0..21 {
        futures_util::future::join_all((0..100).map(|one| create(hundred * 100 + one))).await;
    }
    server.run_all(&["queue create zebra --quota-messages 1", "send zebra one"]);
    // The first sample comes soon after the start. Later ones are up to a minute apart.
    server.restart();
    let (ann, shop) = (Visitor::added(&server, &["ann", "--administrator"]), Visitor::added(&server, &["shop"]));
    until("a sample is taken", || ann.page("").contains("Messages</span> <b>1<"));
    ann.sees("", &["zebra is full"]);
    assert!(!shop.page("").contains("zebra"));
    server.run_all(&["receive zebra"]);
    assert!(!ann.page("").contains("zebra is full"));
}
