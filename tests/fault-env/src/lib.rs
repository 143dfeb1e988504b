//! A RocksDB environment that injects I/O faults: it can lose unsynced data, fail the nth file operation, cut the nth
//! write short, and skip the nth fsync. It wraps RocksDB's own `FaultInjectionTestFS` for use with `Options::set_env`.
//!
//! A test simulates a power loss without ending the process:
//!
//! 1. It calls [`FaultEnv::cut`], or schedules a failure with [`FaultEnv::fail_after`] or [`FaultEnv::cut_short`]. From
//!    then on nothing reaches a file.
//! 2. It closes the store.
//! 3. It calls [`FaultEnv::restore`] to choose which unsynced data survives, and reopens the store.

#![allow(unsafe_code, reason = "RocksDB's file system is C++: its functions are called here and nowhere else")]

use std::fmt;
use std::ptr::NonNull;

use rocksdb::Env;

/// An environment over the operating system's files. Dropping it leaves its [`Env`] usable.
pub struct FaultEnv {
    faults: NonNull<c::Faults>,
    env: Env,
}

/// The treatment of data that is written and not synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsynced {
    /// Kept back in memory until it is synced, so that a power cut can take it.
    Volatile,
    /// Written through at once: a power cut takes nothing. RocksDB's own default.
    Written,
}

/// The part of the unsynced data that a power cut leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Surviving {
    /// As after the end of the process alone.
    Everything,
    Nothing,
    /// A first part of each file. The seed chooses its length.
    Some(u32),
}

/// The number of changes that fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failing {
    /// One fails, and the next succeeds.
    Once,
    /// From that one on all fail, reads included, until [`FaultEnv::restore`].
    Permanently,
}

impl FaultEnv {
    pub fn new(unsynced: Unsynced) -> FaultEnv {
        // SAFETY: the function takes no pointer, and returns one that the caller owns exclusively.
        let faults = unsafe { c::handfast_fault_env_new(unsynced == Unsynced::Volatile) };
        let faults = NonNull::new(faults).expect("C++ throws rather than to give a null pointer");
        // SAFETY: `faults` is alive; the environment is made for this call alone, as `from_raw` asks.
        let env = unsafe { Env::from_raw(c::handfast_fault_env_env(faults.as_ptr())) };
        FaultEnv { faults, env }
    }

    pub fn env(&self) -> &Env {
        &self.env
    }

    /// Appends, syncs, new, renamed and removed files until now; RocksDB's own log of warnings is not counted.
    pub fn changes(&self) -> u64 {
        // SAFETY: `faults` lives as long as self.
        unsafe { c::handfast_fault_env_changes(self.faults.as_ptr()) }
    }

    /// From now on `after` changes succeed, and the next one fails.
    pub fn fail_after(&self, after: u64, failing: Failing) {
        // SAFETY: `faults` lives as long as self, and is safe to call from any thread.
        unsafe { c::handfast_fault_env_fail_after(self.faults.as_ptr(), after, failing == Failing::Once) }
    }

    /// From now on `after` writes succeed. The next one fails when this many eighths of it are on the disk, where they stay.
    pub fn cut_short(&self, after: u64, eighths: u32, failing: Failing) {
        assert!(eighths < 8, "a whole write is none that fails");
        // SAFETY: `faults` lives as long as self, and is safe to call from any thread.
        unsafe { c::handfast_fault_env_cut_short(self.faults.as_ptr(), after, eighths, failing == Failing::Once) }
    }

    /// Whether the last scheduled failure has occurred.
    pub fn has_failed(&self) -> bool {
        // SAFETY: `faults` lives as long as self.
        unsafe { c::handfast_fault_env_has_failed(self.faults.as_ptr()) }
    }

    /// Lets `after` fsyncs of files or directories run, and skips the next one while reporting success.
    /// [`Surviving::Nothing`] and [`FaultEnv::lose_unsynced_names`] then discard the data that it should have made
    /// durable.
    pub fn skip_sync(&self, after: u64) {
        // SAFETY: `faults` lives as long as self, and is safe to call from any thread.
        unsafe { c::handfast_fault_env_skip_sync(self.faults.as_ptr(), after) }
    }

    /// Whether the sync that was last told to be left out has come.
    pub fn has_skipped(&self) -> bool {
        // SAFETY: `faults` lives as long as self.
        unsafe { c::handfast_fault_env_skipped(self.faults.as_ptr()) }
    }

    /// From now on everything fails, and nothing reaches a file.
    pub fn cut(&self) {
        // SAFETY: `faults` lives as long as self, and is safe to call from any thread.
        unsafe { c::handfast_fault_env_cut(self.faults.as_ptr()) }
    }

    /// Lets everything succeed again, after the stores in this environment were closed, with what the power cut has left.
    pub fn restore(&self, left: Surviving) {
        let faults = self.faults.as_ptr();
        // SAFETY: `faults` lives as long as self.
        let done = unsafe {
            c::handfast_fault_env_restore(faults);
            match left {
                Surviving::Everything => true,
                Surviving::Nothing => c::handfast_fault_env_drop_unsynced(faults),
                Surviving::Some(seed) => c::handfast_fault_env_drop_some_unsynced(faults, seed),
            }
        };
        assert!(done, "the file system could not drop what was not synced");
    }

    /// Takes away the files whose names were not made durable by a sync of their directory. After [`FaultEnv::restore`].
    pub fn lose_unsynced_names(&self) {
        // SAFETY: `faults` lives as long as self.
        let done = unsafe { c::handfast_fault_env_drop_unsynced_names(self.faults.as_ptr()) };
        assert!(done, "the file system could not remove the files that were not synced");
    }

    /// Begins anew: everything succeeds, what is synced is all there is, and all names are durable. No store may be open.
    pub fn forget(&self) {
        // SAFETY: `faults` lives as long as self.
        unsafe { c::handfast_fault_env_forget(self.faults.as_ptr()) }
    }
}

impl Drop for FaultEnv {
    fn drop(&mut self) {
        // SAFETY: the pointer is owned exclusively, and the environment shares ownership of the parts that it still
        // needs.
        unsafe { c::handfast_fault_env_destroy(self.faults.as_ptr()) }
    }
}

// SAFETY: the file system and the counter behind it lock, as RocksDB calls them from all of its threads.
unsafe impl Send for FaultEnv {}
// SAFETY: as above.
unsafe impl Sync for FaultEnv {}

impl fmt::Debug for FaultEnv {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("FaultEnv").field("changes", &self.changes()).finish_non_exhaustive()
    }
}

/// `fault_env.cc`.
mod c {
    use librocksdb_sys::rocksdb_env_t;

    /// Opaque: only C++ looks inside.
    #[repr(C)]
    pub struct Faults {
        private: [u8; 0],
    }

    unsafe extern "C" {
        pub fn handfast_fault_env_new(loses_unsynced: bool) -> *mut Faults;
        pub fn handfast_fault_env_destroy(faults: *mut Faults);
        pub fn handfast_fault_env_env(faults: *const Faults) -> *mut rocksdb_env_t;
        pub fn handfast_fault_env_changes(faults: *const Faults) -> u64;
        pub fn handfast_fault_env_fail_after(faults: *mut Faults, after: u64, once: bool);
        pub fn handfast_fault_env_cut_short(faults: *mut Faults, after: u64, eighths: u32, once: bool);
        pub fn handfast_fault_env_has_failed(faults: *const Faults) -> bool;
        pub fn handfast_fault_env_skip_sync(faults: *mut Faults, after: u64);
        pub fn handfast_fault_env_skipped(faults: *const Faults) -> bool;
        pub fn handfast_fault_env_cut(faults: *mut Faults);
        pub fn handfast_fault_env_restore(faults: *mut Faults);
        pub fn handfast_fault_env_drop_unsynced(faults: *mut Faults) -> bool;
        pub fn handfast_fault_env_drop_some_unsynced(faults: *mut Faults, seed: u32) -> bool;
        pub fn handfast_fault_env_drop_unsynced_names(faults: *mut Faults) -> bool;
        pub fn handfast_fault_env_forget(faults: *mut Faults);
    }
}
