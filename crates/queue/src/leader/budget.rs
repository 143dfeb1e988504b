//! A shared byte budget that bounds memory use.

/// A count of bytes in use, with a limit.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    used: usize,
    limit: usize,
}

impl Budget {
    pub fn new(limit: usize) -> Budget {
        Budget { used: 0, limit }
    }

    /// Charges `bytes` to the budget. Returns `false` and charges nothing if that would exceed the limit.
    #[must_use]
    pub fn charge(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.limit - self.used;
        if fits {
            self.used += bytes;
        }
        fits
    }

    pub fn release(&mut self, bytes: usize) {
        assert!(bytes <= self.used, "released {bytes} of {} charged bytes", self.used);
        self.used -= bytes;
    }

    pub fn used(&self) -> usize {
        self.used
    }

    pub fn limit(&self) -> usize {
        self.limit
    }
}
