//! The coordinator's driver for MariaDB and MySQL. It attaches, recovers and cleans up over its own connections, so
//! recovery does not depend on the application (D9).

mod attachment;
mod branch_status;
mod default_database;
mod driver;
mod early;
mod engines;
mod enum_columns;
mod examination;
mod failure;
mod installation;
mod instance_lock;
mod marker;
mod restores;
mod session;
mod two_phase;

pub use branch_status::{branch_status, prepared_branches};
pub use default_database::{check_sql, check_within};
pub use driver::MysqlDriver;
pub use early::{anchor_sql, failure_if, probe, within_sql};
pub use engines::{EXEMPTING_COMMENT, SYSTEM_DATABASES};
pub use enum_columns::enum_columns;
pub use examination::examine;
pub use installation::{install, repair};
