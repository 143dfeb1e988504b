//! The names of the queues and resources in a scenario.

use handfast_coordinator::Resource;
use handfast_protocol::{ProducerName, QueueName, ResourceName};

/// The queue in which the orders wait.
pub fn orders() -> QueueName {
    QueueName::new("orders").expect("it is a queue's name")
}

/// The queue of the shipments, one for each order.
pub fn shipments() -> QueueName {
    QueueName::new("shipments").expect("it is a queue's name")
}

/// The queue to which the next stage forwards the shipments.
pub fn delivered() -> QueueName {
    QueueName::new("delivered").expect("it is a queue's name")
}

/// The queue to which operators move shipments aside.
pub fn parked() -> QueueName {
    QueueName::new("siding").expect("it is a queue's name")
}

/// The dead-letter queue for orders, until an operator deletes it.
pub fn dead_orders() -> QueueName {
    QueueName::new("spoiled").expect("it is a queue's name")
}

/// A queue with a quota of two messages.
pub fn narrow() -> QueueName {
    QueueName::new("narrow").expect("it is a queue's name")
}

/// The producer that sends a file of orders, each once (P24).
pub const IMPORTER: &str = "importer";

pub fn importer() -> ProducerName {
    ProducerName::new(IMPORTER).expect("it is a producer's name")
}

/// The database.
pub const LEDGER: &str = "ledger";

pub fn ledger() -> ResourceName {
    ResourceName::new(LEDGER).expect("it is a resource's name")
}

/// The queue manager, as a resource of a standalone coordinator.
pub const QUEUES: &str = "queues";

pub fn queues() -> ResourceName {
    ResourceName::new(QUEUES).expect("it is a resource's name")
}

/// The resource's name in histories.
pub fn of(resource: &Resource) -> &'static str {
    if resource.name.as_str() == QUEUES { QUEUES } else { LEDGER }
}
