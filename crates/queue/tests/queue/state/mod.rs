//! Tests of the durable state: comparison with a naive model, refusals, and the numbered protocol rules.

mod model;
mod model_work;
mod ops;
mod parts;
mod random;
mod refusals;
mod rules;
mod rules_bounds;
mod world;
