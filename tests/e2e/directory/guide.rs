//! Runs the commands of `docs/guides/directory.md` as written and in order, on hosts with TLS.

use handfast_test_disks::or_skip;

use crate::cluster::hosts::Hosts;
use crate::cluster::operator::Operator;
use crate::harness::until;

const GUIDE: &str = include_str!("../../../docs/guides/directory.md");

/// Waits until a command prints this text, as a reader would before typing the next one.
#[track_caller]
fn wait_for(operator: &Operator, host: &str, command: &str, text: &str) {
    until(&format!("{command} prints {text}"), || operator.run(host, command).text().contains(text));
}

#[test]
fn the_commands_of_the_guide_work_as_written() {
    let Some(hosts) = or_skip("the guide to directories", Hosts::create(&["hq", "berlin", "till", "paris"])) else {
        return;
    };
    let mut operator = Operator::new(hosts, GUIDE);
    let samples = GUIDE.split("```text\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let [found, route, reports] = Vec::from_iter(samples)[..] else { panic!("the guide has other samples") };
    operator.next("handfast serve");
    operator.next("directory create");
    for machine in ["berlin", "till", "paris"] {
        operator.next(&format!("directory invite {machine}"));
        operator.next("directory join");
    }
    operator.next("site gate");
    operator.next("queue publish orders");
    wait_for(&operator, "paris", "handfast machine list", "till");
    operator.next("queue publish stock");
    wait_for(&operator, "till", "handfast queue find", "orders@hq");
    wait_for(&operator, "till", "handfast queue find", "stock@paris");
    wait_for(&operator, "till", "handfast route paris", route);
    assert_eq!(operator.next("queue find"), found);

    operator.next("user add cashier");
    operator.next("send orders@hq");
    let received = operator.next("receive orders");
    assert!(received.contains("cashier@till") && received.contains(r#"{\"id\": 7}"#), "{received}");

    assert!(operator.next("route paris").starts_with(route));
    operator.next("--trace-to");
    reports.lines().for_each(|label| wait_for(&operator, "till", "handfast peek reports --output json", label));
    operator.next("peek reports");
    assert!(operator.blocks.is_empty(), "{:?} were not run", operator.blocks);
}
