//! The verdict with which `handfast status` begins.

use super::json;
use crate::harness::{Run, Server};

fn verdict(run: &Run) -> &str {
    run.ok().lines().next().unwrap().strip_prefix("status").unwrap().trim()
}

#[test]
fn the_status_leads_with_the_problems_and_with_what_it_could_not_check() {
    let server = Server::start().with_queues(&["orders"]);
    assert_eq!(verdict(&server.run(&["status"])), "all is well");

    server.run_all(&[
        "send orders tea",
        "queue purge orders --to-dead-letter",
        "send orders milk",
        "queue pause orders",
    ]);
    assert_eq!(verdict(&server.run(&["status"])), "2 problems");
    let problems = json(&server, &["status"])["problems"].to_string();
    assert!(problems.contains("handfast queue resume orders") && problems.contains("1 dead letter"), "{problems}");

    let key = server.add_user(&["monitor"]);
    server.run_all(&["user grant monitor GetProperties"]);
    let limited = Run::of(server.command(&["status"]).env("HANDFAST_KEY", key));
    assert_eq!(verdict(&limited), "no problem in the parts that were checked");
    assert!(!server.run(&["audit"]).ok().contains("access.refused"));
}
