//! Measurements of a running server's resource usage and limits.

/// A single measurement. Its name is a stable interface, because `/metrics` and `handfast status` report it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gauge {
    /// The name in `snake_case`. Names of sizes end in `_bytes`.
    pub name: &'static str,
    /// A description of what is measured.
    pub what: &'static str,
    pub value: u64,
    /// The upper limit of the value, or `None` if the value has no limit of its own.
    pub limit: Option<u64>,
}

impl Gauge {
    pub fn new(name: &'static str, what: &'static str, value: impl TryInto<u64>) -> Gauge {
        Gauge { name, what, value: value.try_into().unwrap_or(u64::MAX), limit: None }
    }

    #[must_use]
    pub fn of(self, limit: impl TryInto<u64>) -> Gauge {
        Gauge { limit: Some(limit.try_into().unwrap_or(u64::MAX)), ..self }
    }
}
