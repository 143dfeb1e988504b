//! The thread that runs the state machine, and the tasks that carry out its actions.

pub mod command_names;
pub mod core_thread;
pub mod health_checks;
pub mod proposer;
pub mod remote_links;
pub mod resource_calls;
pub mod role;
pub mod wall_clock;
