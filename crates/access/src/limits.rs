//! The limits of the access state, each with its reason. The whole state is in memory, and the server holds a copy.

/// The number of users and groups. A typical installation has hundreds.
pub const MEMBERS_MAX: usize = 100_000;

/// The number of keys per user. Two suffice for rotation without downtime, but an application may use one per host.
pub const KEYS_OF_USER_MAX: usize = 100;

/// The total number of keys, and separately of certificate bindings.
pub const KEYS_MAX: usize = 100_000;

/// The number of groups per user. Each group costs a lookup in every permission check.
pub const GROUPS_OF_MEMBER_MAX: usize = 100;

/// The number of grants: pairs of a queue and a user or group with permissions on it.
pub const GRANTS_MAX: usize = 100_000;

/// The number of coordinators that are bound to a user.
pub const COORDINATORS_MAX: usize = 1_000;

/// The length of a key's label or a certificate's subject.
pub const TEXT_BYTES_MAX: usize = 256;

/// The number of signing keys, including dropped ones. A list of all of them fits into one response.
pub const SIGNING_KEYS_MAX: usize = 16_384;

/// The number of digests of applied definitions, three for each file. Members can have different files during an update.
pub const DEFINITIONS_MAX: usize = 128;

/// The number of issuers. Every member fetches the signing keys of each.
pub const ISSUERS_MAX: usize = 100;

/// The number of group mappings of one issuer. They share its record.
pub const MAPPINGS_MAX: usize = 1_000;

/// The length of an issuer's name. It is the prefix of the names of automatic users.
pub const ISSUER_NAME_BYTES_MAX: usize = 32;

/// The size of an issuer's CA certificates. A private chain has a few of about 2 KiB each.
pub const CA_BYTES_MAX: usize = 64 << 10;
