//! Tests of queue parts, such as `+later`: auxiliary queues whose ids and names are derived from the main queue's.

use handfast_protocol::{QueueName, QueuePart, Timestamp};
use handfast_queue::command::RemovalFate;
use handfast_queue::state::State;
use handfast_queue::{Command, Done, MessageKey, More, OutgoingMessage, QueueId, Refused};

use crate::state::world::{World, receives, small, xid};

fn later(queue: QueueId, ordinal: u64, at: u64) -> OutgoingMessage {
    let more = More { deliver_at: Some(Timestamp(at)), ..More::default() };
    OutgoingMessage { more: more.boxed(), ..small(queue, ordinal) }
}

fn sweep(queue: QueueId) -> Command {
    let place = |priority_level, sequence| MessageKey { queue, priority_level, sequence };
    let (from, through) = (place(0, 0), place(7, u64::MAX));
    Command::Sweep { queue, from, through, limit: 10, locked: Vec::new(), fate: RemovalFate::Discard }
}

#[test]
fn q8_a_part_is_made_at_its_first_use_and_is_read_like_a_queue() {
    let mut world = World::new();
    let orders = world.queue("Orders");
    let (part, now) = (orders.with(QueuePart::Later), world.now.0);
    assert!(world.state.queue(part).is_none(), "nobody has used it");
    let keys = world.send(vec![later(orders, 1, now + 500), small(orders, 2), later(orders, 3, now)]);
    assert_eq!(keys.iter().map(|key| key.queue).collect::<Vec<_>>(), [part, orders, orders]);
    assert_eq!(world.ordinals(part), [1]);

    let name = QueueName::to_read("orders+later").unwrap();
    assert_eq!(world.state.queue_named(&name).map(|record| record.id), Some(part));
    assert_eq!(world.state.queues().map(|record| record.name.as_str()).collect::<Vec<_>>(), ["dead-letter", "Orders"]);
    assert!(world.queue("other").0 == orders.0 + 1, "a part takes no number");
    world.state = State::open(&world.store).unwrap();
    assert_eq!(world.state.place_of(&world.store, crate::state::world::id(1)), Ok(Some(keys[0])));
    assert_eq!(world.state.dead_letter_key(&world.store, crate::state::world::id(1)), Ok(None));

    world.apply(Command::Commit { xid: xid(1), work: receives(vec![keys[0]]), hold: false }).unwrap();
    assert_eq!(world.ordinals(part), [0_u64; 0]);
}

#[test]
fn a_part_goes_with_its_queue() {
    let mut world = World::new();
    let orders = world.queue("orders");
    let (part, now) = (orders.with(QueuePart::Later), world.now.0);
    let keys = world.send(vec![later(orders, 1, now + 500), later(orders, 2, now + 500), small(orders, 3)]);
    let delete = Command::DeleteQueue { queue: orders, fate: RemovalFate::Discard };

    world.apply(Command::Prepare { xid: xid(1), work: receives(vec![keys[0]]) }).unwrap();
    assert!(matches!(world.apply(delete.clone()), Err(Refused::QueueInDoubt { .. })), "its commit could not fail");
    world.apply(Command::CommitPrepared { xid: xid(1), hold: false }).unwrap();

    world.apply(delete).unwrap();
    let fate = RemovalFate::Discard;
    assert_eq!(world.state.deleting().collect::<Vec<_>>(), [(orders, fate), (part, fate)]);
    assert_eq!(world.apply(sweep(orders)), Ok(Done::Swept { removed: 1, next: None }));
    world.state = State::open(&world.store).unwrap();
    assert_eq!(world.apply(sweep(part)), Ok(Done::Swept { removed: 1, next: None }));
    assert_eq!((world.state.queue(orders), world.state.queue(part)), (None, None));
}
