//! G2, D1: the store after kills, lost syncs and refusals is what it was after some batch, and at least what it was at the last
//! flush that was answered.

mod batches;
mod io_errors;
mod kill;
mod phases;
mod power;
mod syscalls;
mod unsynced;
