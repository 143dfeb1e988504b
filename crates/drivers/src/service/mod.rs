//! A program takes part in transactions if it implements the gRPC service ResourceManager (design D7). The coordinator also asks
//! it to prepare, because no client does that for it.

mod connection;
mod driver;
mod examination;
mod failure;

pub(super) use driver::Service;
pub(super) use examination::{examine, install};
