//! `[from.table]`: moves the rows of an outbox table into queues. One transaction deletes a batch of rows and sends
//! them, so each row becomes exactly one message.
//!
//! ```text
//! section   the keys of the trigger file
//! catalog   whether the table can be an outbox, according to the database's catalog
//! queries   the SQL that lists, locks and deletes rows, with `large_object` for those of PostgreSQL
//! rows      which of the listed rows form a batch, and their messages
//! source    the loop, and the work of its transactions
//! commit    the outcome of a transaction
//! failure   whether the trigger waits or stops
//! ```

mod catalog;
mod commit;
mod failure;
mod large_object;
mod limits;
mod queries;
mod rows;
mod section;
mod source;

pub use section::TableSection;
