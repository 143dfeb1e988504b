//! Tests of connectors: real triggers between a real server and private instances of the other systems.
//! `HANDFAST_NIGHTLY` selects the full sizes.

pub mod amqp;
mod command;
mod mail;
mod pipelining;
mod rules;
mod schedule;
pub mod shop;
mod srmp;
mod stalls;
pub mod support;
pub mod table;
pub mod webhook;
mod xml_types;
