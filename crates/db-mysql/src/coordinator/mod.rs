//! The coordinator's driver for MariaDB and MySQL. It attaches, recovers and cleans up over its own connections, so
//! recovery does not depend on the application (D9).

mod examination;
mod failure;
mod installation;
mod marker;
mod presence;
mod session;
mod sighting;
mod visits;

pub use examination::examine;
pub use installation::install;
pub use marker::MysqlMarker;
pub use sighting::sight;
