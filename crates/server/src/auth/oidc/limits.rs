//! The limits of OpenID Connect, each with its reason.

use std::time::Duration;

/// How far the clocks of the provider and the server may differ.
pub const LEEWAY: Duration = Duration::from_secs(60);

/// The time that a session has for its open transactions once its token has expired.
pub const EXPIRED_SESSION_GRACE: Duration = Duration::from_secs(10);

/// The lifetime of a console session. The provider is not asked again, so a removed account keeps it.
pub const CONSOLE_SESSION_LIFETIME: Duration = Duration::from_secs(3600);

/// The interval between fetches of signing keys. A follower sees few tokens, and needs the current keys if it takes
/// over during an outage of the provider.
pub const FETCH_EVERY: Duration = Duration::from_secs(300);

/// The pause after a failed fetch, and between the fetches that unknown key ids cause. Anybody can present such an id.
pub const FETCH_PAUSE: Duration = Duration::from_secs(10);

/// How long a request waits for a fetch. Clients give up on a session upgrade soon after.
pub const FETCH_AWAITED_FOR: Duration = Duration::from_millis(1500);

/// The time for one request to a provider, including the connection.
pub const RESPONSE_WITHIN: Duration = Duration::from_secs(10);

/// The size of a provider's response. Key sets with certificate chains have tens of KiB.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The number of keys that are tried on one token. More than one matches only if the token has no key id.
pub const KEYS_TRIED_MAX: usize = 4;
