//! Between the wire and the machine: requests in, answers and refusals out. Input from clients is checked here.

mod access;
mod answer;
mod older;
mod refusal;
mod remote;
mod request;

pub use answer::reply;
pub use older::{OLDEST, for_version};
pub use refusal::{malformed, refusal, refused, stopping};
pub use request::{Asked, request};
