//! The bounds of the state, each with its reason. All of it is in memory, and the shell has a copy.

/// Users and groups at a time. An installation has hundreds.
pub const MEMBERS_MAX: usize = 100_000;

/// Keys of one user. Two are enough to exchange one without a pause; a program on many machines may have one for each.
pub const KEYS_OF_USER_MAX: usize = 100;

/// Keys of all users, and as many names of certificates.
pub const KEYS_MAX: usize = 100_000;

/// Groups of one member. Each is looked up when a right is judged.
pub const GROUPS_OF_MEMBER_MAX: usize = 100;

/// Pairs of a queue and a user or group with rights on it.
pub const LINES_MAX: usize = 100_000;

/// Coordinators with a user. The machine remembers as many visits.
pub const COORDINATORS_MAX: usize = 1_000;

/// The label of a key, or the name in a certificate.
pub const TEXT_BYTES_MAX: usize = 256;
