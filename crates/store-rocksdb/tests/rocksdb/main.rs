//! Tests of the RocksDB store: conformance, corruption, disk usage and failing disks.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod conformance;
mod corruption;
mod disks;
mod space;
