//! Generates the wire code of the Python, Node, Java and .NET clients from `handfast.proto`.
//!
//! The output is checked in, so that building a client needs no Rust. This crate's tests fail if a file is stale, and
//! `UPDATE=1 cargo test -p handfast-generator` rewrites it.

mod clients;
mod dotnet;
mod java;
mod node;
mod python;
pub mod released;
mod schema;
mod sources;

pub use clients::{Client, DOTNET, JAVA, NODE, PYTHON};
pub use sources::Sources;
