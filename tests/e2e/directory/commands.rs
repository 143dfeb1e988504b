//! The commands, routes and pages of a directory: what they print, and what they refuse.

use serde_json::json;

use super::{Machines, start};
use crate::harness::{Run, http_get, until};
use crate::http::request;
use crate::http::visitor::Visitor;

#[test]
fn a_token_admits_one_machine_and_is_recorded_nowhere() {
    let mut machines = Machines::found("hub", "plant");
    machines.servers.insert("shop".into(), start("shop"));
    let (hub, shop) = (&machines["hub"], &machines["shop"]);
    assert!(shop.run_line("queue find").refused(1).contains("handfast directory join"));
    assert_eq!(request(shop, "GET /v1/machines", "").refused(404).0, "NO_DIRECTORY");
    let printed = machines.run("hub", "directory invite shop --site plant");
    let (token, command) = printed.strip_prefix("export HANDFAST_DIRECTORY_TOKEN=").unwrap().split_once('\n').unwrap();
    assert_eq!(command.trim(), format!("handfast directory join '{}'", hub.url()));
    assert!(!shop.run(&["directory", "join", &hub.url(), "--token", token]).refused(2).contains(token));

    let join = ["directory", "join", &hub.url(), "--token", "-"];
    assert!(!shop.run_with(&join, b"my secret").refused(2).contains("secret"));
    assert_eq!(
        shop.run_with(&join, format!("{token}\n").as_bytes()).done(),
        "shop joined directory acme, in site plant\n"
    );
    assert!(shop.run_line("site create berlin").refused(1).contains("run the command at hub"));
    assert_eq!(request(shop, "PUT /v1/sites/berlin", "").refused(409).0, "NOT_FOUNDER");
    machines.run("shop", "directory leave");
    machines.at_founder(&["machine remove shop"]);
    let again = Run::of(shop.command(&join[..3]).env("HANDFAST_DIRECTORY_TOKEN", token));
    assert!(again.refused(1).contains("handfast directory invite"));

    let recorded = [hub.log(), shop.log(), machines.run("hub", "audit"), machines.run("shop", "audit")].concat();
    assert!(recorded.contains("directory.invite") && recorded.contains("directory.join"), "{recorded}");
    assert!(!recorded.contains(token.trim_start_matches("hfd_")));
}

#[test]
fn a_mistaken_name_gets_its_remedy() {
    let mut machines = Machines::found("hub", "plant");
    machines.at_founder(&["queue create orders"]);
    let hub = machines.server("hub");
    assert!(hub.run_line("directory invite hub --site plant").refused(1).contains("hub is the founder"));
    assert!(hub.run_line("queue grant orders @tilll WriteMessage").refused(1).contains("handfast machine list"));
    hub.kill();
    hub.program.flags = vec!["--name".into(), "other".into()];
    hub.start_again();
    until("the server warns", || hub.log().contains("is named other, but stays the machine hub"));
}

#[test]
fn lists_show_the_topology_and_keep_the_text_of_other_machines_as_text() {
    let mut machines = Machines::found("hub", "plant");
    let change = |machines: &Machines, name, line, body| {
        let response = request(&machines[name], line, body);
        assert_eq!(response.status, 200, "{line}: {}", response.body);
    };
    change(&machines, "hub", "PUT /v1/sites/berlin", "");
    machines.join("shop", "berlin");
    let label = "<b>Web</b> shop\u{202e}";
    machines["shop"].run(&["queue", "create", "orders", "--label", label, "--type", "order"]).ok();
    machines.run("shop", "queue create returns --public");
    assert_eq!(machines.run("shop", "queue publish orders"), "queue orders is public\n");
    until("hub finds both", || machines.run("hub", "queue find").lines().count() == 3);

    let hub = &machines["hub"];
    let found = hub.run_line("queue find WEB --type order --site berlin --machine shop --output json").json();
    assert_eq!(
        (&found[0]["queue"], &found[0]["label"], &found[1]),
        (&json!("orders@shop"), &json!(label), &json!(null))
    );
    assert!(!machines.run("hub", "queue find").contains('\u{202e}'));
    assert_eq!(hub.run_line("queue find --machine hub --output json").json(), json!([]));
    let first = request(hub, "GET /v1/public-queues?limit=1&site=berlin", "");
    assert_eq!(first.header("link"), Some("<?after=orders%40shop&limit=1&site=berlin>; rel=\"next\""));
    assert_eq!(machines.get("hub", "public-queues?after=orders%40shop")[0]["name"], "returns");

    let visitor = Visitor::new(hub);
    let page = visitor.page("topology?text=web&destination=nobody");
    assert!(
        page.contains("orders@shop") && !page.contains("returns@shop") && page.contains("no machine nobody"),
        "{page}"
    );
    assert!(!page.contains("<b>Web") && !page.contains('\u{202e}'), "{page}");
    assert_eq!(hub.run_line("route shop").code, Some(1));
    visitor.sees("", &["No route leads to shop"]);
    assert!(http_get(hub.address(), "/metrics").contains("\nhandfast_machines_without_route 1\n"));

    change(&machines, "hub", "PUT /v1/sites/plant/links/berlin", r#"{"cost": 3}"#);
    change(&machines, "hub", "PATCH /v1/machines/shop", r#"{"router": true}"#);
    change(&machines, "hub", "PUT /v1/sites/berlin/gates", r#"{"gates": ["shop"]}"#);
    let berlin = json!({"name": "berlin", "gates": ["shop"], "links": [{"site": "plant", "cost": 3}]});
    assert_eq!(hub.run_line("site list --output json").json()[0], berlin);
    let route = json!({"machines": ["hub", "shop"], "complete": true, "cost": 3});
    assert_eq!(machines.get("hub", "machines/shop/route"), route);
    let listed = hub.run_line("machine list --output json").json();
    assert_eq!(listed[1]["addresses"], json!([{"network": "default", "url": machines["shop"].url()}]));
    assert!(hub.run_line("site remove berlin").refused(1).contains("shop"));
    assert!(hub.run_line("machine set shop").refused(2).contains("--router"));

    machines.run("hub", "send orders@shop x --wait-reached 60s");
    assert_eq!(hub.remote("shop")["next_hop"], "shop");
    assert!(machines.run("hub", "remote test shop").contains("shop"));
    visitor.press("topology", "Pause", &[], "Delivery paused.");
    machines.run("shop", "queue unpublish orders");
    until("it is private again", || !machines.run("hub", "queue find").contains("orders"));
}
