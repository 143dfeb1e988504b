//! Several changes in one step (S31).

use handfast_access as access;
use handfast_protocol::limits::CONFIGURE_CHANGES_MAX;
use handfast_protocol::{ConnectionId, RemoteName, Rights, Settings, UserName};
use handfast_queue::leader;
use handfast_state_machine::{Event, Refusal, RemoteRequest, Request};

use crate::rights::{add, grant};
use crate::world::{World, message, queue};

fn together(changes: &[Request]) -> Request {
    Request::Configure { changes: changes.to_vec(), dry_run: false, revision: None }
}

fn create(name: &str) -> Request {
    Request::Queue(leader::Request::CreateQueue { name: queue(name), settings: std::sync::Arc::default() })
}

fn set(name: &str) -> Request {
    Request::Queue(leader::Request::SetQueue { name: queue(name), changes: Settings::new().set("label", "x").unwrap() })
}

fn of_ann(on: &str, give: Rights, take: Rights) -> Request {
    Request::Access(access::Request::Grant { on: Some(queue(on)), to: UserName::new("ann").unwrap(), give, take })
}

fn remote(name: &str) -> Request {
    Request::Remote(RemoteRequest::Add { name: RemoteName::new(name).unwrap(), address: String::new(), user: None })
}

#[test]
fn each_change_is_authorized_behind_the_earlier_ones_and_a_refusal_leaves_none() {
    let mut world = World::with_queues(&["orders"]);
    let ann = add(&mut world, "ann");
    grant(&mut world, Some("orders"), "ann", Rights::CHANGE_QUEUE_PERMISSIONS, Rights::NONE);
    let gain = of_ann("orders", Rights::SET_QUEUE_PROPERTIES, Rights::NONE);
    let refused = world.get_as(ann, together(&[create("mine"), set("orders"), gain.clone()]));
    assert!(matches!(refused, Err(Refusal::Change { index: 1, cause }) if matches!(*cause, Refusal::Denied(_))));
    let changes = vec![create("mine"), set("mine"), gain, set("orders")];
    world.get_as(ann, Request::Configure { changes: changes.clone(), dry_run: true, revision: None }).unwrap();
    assert!(world.node.state().queue.queue_named(&queue("mine")).is_none());
    world.get_as(ann, together(&changes)).unwrap();

    world.send_request(create("others"));
    assert!(world.get_as(ann, together(&[set("others")])).is_err());
    assert_eq!(world.get(together(&vec![set("mine"); CONFIGURE_CHANGES_MAX + 1])), Err(Refusal::TooManyChanges));
    world.check();
}

#[test]
fn requests_behind_the_step_neither_reuse_its_outgoing_queues_nor_pass_their_permissions() {
    let mut world = World::new();
    let ann = add(&mut world, "ann");
    world.send_request(remote("old"));
    world.send_request(together(&[remote("new"), set("a@new"), set("b@old")]));
    assert!(world.commit_one());
    let stranger = world.ask_as(ann, ConnectionId(7), of_ann("a@new", Rights::FULL_CONTROL, Rights::NONE));
    let messages = vec![message("b@old", "1"), message("c@old", "2")];
    world.queues(leader::Request::Send { xid: None, producer: None, messages }).unwrap();
    assert!(world.response(stranger).unwrap().is_err());
    assert_eq!(["a@new", "b@old", "c@old"].map(|name| world.count(name)), [0, 1, 1]);
    world.check();
}

#[test]
fn the_result_is_unknown_if_the_leadership_ends() {
    let mut world = World::new();
    let request = world.send_request(together(&[create("one"), create("other")]));
    world.step(Event::Follow);
    assert_eq!(world.response(request), Some(Err(Refusal::Unknown)));
}
