//! The configurations that the tests explore exhaustively. In all of them the network loses, duplicates and reorders
//! messages. Configurations with more parties allow fewer faults, to bound the state space.

use crate::{Configuration, Kind};

/// The common part: no resources, two crashes of any party, and one change of the leader. The rows below say only the
/// differences.
pub(crate) const NONE: Configuration = Configuration {
    name: "",
    branches: &[],
    last: false,
    one_phase: false,
    local: false,
    forgets: false,
    crashes: 2,
    leader_changes: 1,
};

/// The tests explore all of these completely.
pub const ALL: [Configuration; 14] = [
    Configuration { name: "local", local: true, forgets: true, ..NONE },
    Configuration { name: "one-log", local: true, branches: &[Kind::Database], forgets: true, ..NONE },
    Configuration { name: "marker", last: true, local: true, forgets: true, ..NONE },
    Configuration { name: "service", branches: &[Kind::Service], forgets: true, ..NONE },
    Configuration { name: "one-phase", branches: &[Kind::Service], one_phase: true, ..NONE },
    Configuration { name: "read-only", branches: &[Kind::Service, Kind::ReadOnly], ..NONE },
    Configuration { name: "marker, service", last: true, branches: &[Kind::Service], ..NONE },
    Configuration { name: "marker, database", last: true, local: true, branches: &[Kind::Database], ..NONE },
    Configuration {
        name: "two databases",
        local: true,
        branches: &[Kind::Database, Kind::Database],
        crashes: 1,
        ..NONE
    },
    Configuration { name: "two services", branches: &[Kind::Service, Kind::Service], crashes: 1, ..NONE },
    Configuration {
        name: "three kinds",
        branches: &[Kind::Service, Kind::ReadOnly, Kind::Database],
        leader_changes: 0,
        ..NONE
    },
    Configuration { name: "marker, two services", last: true, branches: &[Kind::Service, Kind::Service], ..ONE_CRASH },
    Configuration {
        name: "marker, service, database",
        last: true,
        branches: &[Kind::Service, Kind::Database],
        ..ONE_CRASH
    },
    Configuration {
        name: "marker, three kinds",
        last: true,
        branches: &[Kind::Service, Kind::ReadOnly, Kind::Database],
        ..ONE_CRASH
    },
];

const ONE_CRASH: Configuration = Configuration { crashes: 1, leader_changes: 0, ..NONE };
