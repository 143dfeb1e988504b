//! The coordinator's side of an ODBC resource.
//!
//! ```text
//! driver          carries out the coordinator's requests
//! attachment      the coordinator's row and lock (P3)
//! markers         recovery, verification and deletion of marker rows (P12, P111, P14)
//! probes          finds absent markers where no query sees open ones (P138)
//! installation    `resource add`
//! examination     `resource test`
//! qualification   runs the statements against the user's database before they are trusted
//! ```

mod attachment;
mod driver;
mod examination;
mod installation;
mod markers;
mod probes;
mod qualification;

pub use driver::{OdbcDriver, branch_status};
pub use examination::{examine, qualify_again};
pub use installation::{install, repair};
pub use probes::probe;
