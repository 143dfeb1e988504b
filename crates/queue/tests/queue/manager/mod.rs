//! The manager over the real state and a store in memory: scenarios as data, a model test, and tests of the limits.

mod bounds;
mod model;
mod ops;
mod outgoing;
mod scenarios;
mod script;
mod show;
mod world;
