//! The limits of the drivers.

/// Resources whose drivers are kept ready. The core allows fewer resources at a time; the rest is room for those that were
/// removed and are not yet forgotten. Beyond it the one that was called longest ago is dropped.
pub const DRIVERS: usize = 1_200;

/// Branches asked of a service at a time while it is scanned.
pub const SCAN_PAGE: u32 = 1_000;
