//! A coordinator alone, with queue managers and databases as its participants: the real programs, killed by their ids.

mod copies;
mod kills;
mod participant;
mod ways;
mod world;
