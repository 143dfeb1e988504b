//! Crash tests of the store (G2, D1). After a kill, a lost fsync or an I/O error, the store must hold a prefix of the
//! written batches that includes the last acknowledged flush.

mod batches;
mod io_errors;
mod kill;
mod phases;
mod power;
mod syscalls;
mod unsynced;
