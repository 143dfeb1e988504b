//! The coordinator's part: attaches, recovers and cleans up over connections of its own, so that recovery needs no application (D9).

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
