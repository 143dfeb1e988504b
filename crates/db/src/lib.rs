//! The interface that every database implements, and the code that databases share. Clients work at a database through its
//! [`DatabaseBranch`], the coordinator through its [`Driver`].
//!
//! ```text
//! database      a kind of database: where everything begins
//! branch        a client's work at it, from its join to its end
//! rollback      why such work was, or can only be, rolled back
//! fault         whose fault a refusal was (P22)
//! lock_waits    whether work that took too long waited for locks
//! kept          the idle connections of a client
//! lent          a connection that the application lends
//! onlooker      a connection beside all transactions, for crash tests and the demo
//! sql, value    statements with named parameters, and the values of a message
//!
//! driver        the coordinator's questions to it
//! sessions      the connections on which it asks them
//! panics        a panic of a driver as an error
//! attachment    which coordinator may use it (P3)
//! registration  `resource add`
//! findings      `resource test`
//! sighting      a look at one transaction, which changes nothing
//! conformance   the table of answers that every driver has to give
//!
//! recipe        the statements of a client as data, for clients in every language
//! secrets       passwords (S13)
//! service_key   the key for another queue manager, from the same places
//! addresses     tries those of one name in turn
//! ```

mod addresses;
mod attachment;
mod branch;
pub mod conformance;
mod database;
mod driver;
mod fault;
mod findings;
mod kept;
mod lent;
pub mod limits;
mod lock_waits;
mod onlooker;
mod panics;
mod recipe;
mod registration;
mod rollback;
mod secrets;
mod service_key;
mod sessions;
mod sighting;
pub mod sql;
mod value;

pub use addresses::{is_here, is_host_here, open_first, open_first_of, share};
pub use attachment::{Judgement, LastVisit, incarnation_text, last_visit};
pub use branch::{Bound, DatabaseBranch, Decision, Finished, JoinError, Joining, LastResource, Site, Stopped, Time};
pub use database::Database;
pub use driver::{Class, Driver, Unanswered};
pub use fault::Fault;
pub use findings::{Finding, Target};
pub use kept::{Idle, IdleConnections};
pub use lent::Lent;
pub use lock_waits::LockWaits;
pub use onlooker::{Columns, LookError, Onlooker};
pub use panics::{DriverPanic, catch_panic};
pub use recipe::{fill, recipe};
pub use registration::{InstallError, Installed, Registration, adopt_note, tables_note};
pub use rollback::{BranchFailure, DatabaseRefusal, RollbackCause};
pub use secrets::{
    IgnoredBecause, Password, PasswordElsewhere, PasswordFileIgnored, Secrets, in_parentheses, read_password_file,
};
pub use service_key::service_key;
pub use sessions::{Lease, Session, Sessions};
pub use sighting::{Sighting, look_within_time};
pub use value::{Value, ValueKind};
