//! The limits of the drivers.

/// The maximum number of cached drivers. This exceeds the coordinator's resource limit, to leave space for removed
/// resources whose drivers are still cached. The least recently used driver is evicted.
pub const DRIVERS: usize = 1_200;

/// The page size for scanning a service's prepared branches.
pub const SCAN_PAGE: u32 = 1_000;
