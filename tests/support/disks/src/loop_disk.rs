//! A file system on a loop device. A test can simulate a power loss, which discards unsynced data, or take a snapshot.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::unavailable::output;
use crate::{Unavailable, memory_directory};

/// A process that is just starting may keep the file system busy. Unmounting is tried again for so long, at these intervals.
const BUSY_FOR: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The file that holds the file system, in the scratch directory.
const IMAGE: &str = "image";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

/// A mounted file system. Dropping it unmounts it and gives the device back.
#[derive(Debug)]
pub struct LoopDisk {
    device: Option<String>,
    mounted: bool,
    /// Holds the image, which is sparse, and the mount point.
    scratch: TempDir,
}

/// Dropping it thaws the file system.
#[derive(Debug)]
pub struct Frozen<'a>(&'a LoopDisk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        if let Err(unavailable) = output(Command::new("fsfreeze").arg("--unfreeze").arg(self.0.mount_point())) {
            crate::say(&format!("left frozen: {unavailable}"));
        }
    }
}

impl FileSystem {
    /// The file systems whose power can be cut: an ioctl shuts them down without writing their log out.
    pub const ALL: [FileSystem; 2] = [FileSystem::Ext4, FileSystem::Xfs];

    /// The smallest size to make it with.
    fn bytes_min(self) -> u64 {
        match self {
            FileSystem::Ext4 => 128 << 20,
            FileSystem::Xfs => 320 << 20,
            FileSystem::Btrfs => 128 << 20,
        }
    }

    fn make(self) -> Command {
        let (binary, force) = match self {
            FileSystem::Ext4 => ("mkfs.ext4", "-F"),
            FileSystem::Xfs => ("mkfs.xfs", "-f"),
            FileSystem::Btrfs => ("mkfs.btrfs", "-f"),
        };
        let mut make = Command::new(binary);
        make.args(["-q", force]);
        make
    }
}

impl LoopDisk {
    /// Creates a file system of the minimum size. Requires root, a loop device and the file system's tools.
    pub fn new(kind: FileSystem) -> Result<LoopDisk, Unavailable> {
        LoopDisk::with_bytes(kind, kind.bytes_min())
    }

    /// Creates a file system of the given size. Blocks that are never written use no space.
    pub fn with_bytes(kind: FileSystem, bytes: u64) -> Result<LoopDisk, Unavailable> {
        if !rustix::process::geteuid().is_root() {
            return Err(Unavailable("mounting takes root".to_owned()));
        }
        output(Command::new("xfs_io").arg("-V"))?;
        let failed = |error: std::io::Error| Unavailable(error.to_string());
        // The image may be in memory: a power cut is played by the file system on it, and a real disk would only take time.
        let scratch = memory_directory();
        let image = scratch.path().join(IMAGE);
        File::create_new(&image).and_then(|file| file.set_len(bytes)).map_err(failed)?;
        output(kind.make().arg(&image))?;
        LoopDisk::of_image(scratch)
    }

    fn of_image(scratch: TempDir) -> Result<LoopDisk, Unavailable> {
        let mut disk = LoopDisk { device: None, mounted: false, scratch };
        let image = disk.scratch.path().join(IMAGE);
        disk.device = Some(output(Command::new("losetup").args(["--find", "--show"]).arg(&image))?);
        fs::create_dir(disk.mount_point()).map_err(|error| Unavailable(error.to_string()))?;
        disk.mount()?;
        Ok(disk)
    }

    /// Copies the file system to a new disk, like a VM snapshot. There must be no concurrent writes. A btrfs copy
    /// cannot be mounted alongside its original.
    pub fn duplicate(&self) -> Result<LoopDisk, Unavailable> {
        output(Command::new("sync").arg("--file-system").arg(self.mount_point()))?;
        let scratch = memory_directory();
        let image = self.scratch.path().join(IMAGE);
        output(Command::new("cp").arg("--sparse=always").arg(image).arg(scratch.path()))?;
        LoopDisk::of_image(scratch)
    }

    /// A snapshot of btrfs, in a directory of this name on the same disk.
    pub fn snapshot(&self, name: &str) -> Result<PathBuf, Unavailable> {
        let (all, snapshot) = (self.mount_point(), self.mount_point().join(name));
        output(Command::new("btrfs").args(["subvolume", "snapshot"]).arg(all).arg(&snapshot))?;
        Ok(snapshot)
    }

    pub fn mount_point(&self) -> PathBuf {
        self.scratch.path().join("mounted")
    }

    /// Simulates a power loss: every later call fails, and nothing more becomes durable.
    ///
    /// A concurrent fsync may falsely report success. No process would survive a real power loss to see that, so tests
    /// must ignore reports made after this call.
    pub fn cut(&self) {
        output(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(self.mount_point()))
            .expect("a file system that is mounted can be shut down");
    }

    /// Simulates a disk that hangs: every write blocks until the returned value is dropped. A process that is blocked
    /// in a write cannot be killed meanwhile.
    pub fn freeze(&self) -> Frozen<'_> {
        output(Command::new("fsfreeze").arg("--freeze").arg(self.mount_point()))
            .expect("a file system that is mounted can be frozen");
        Frozen(self)
    }

    /// Restores power. No file may be open.
    pub fn restart(&mut self) {
        self.unmount().expect("nobody uses the file system any more");
        self.mounted = false;
        self.mount().expect("a file system mounts after a power cut");
    }

    /// Retries while the file system is busy. A process that another test is spawning inherits this process's open
    /// files until it calls exec.
    fn unmount(&self) -> Result<(), Unavailable> {
        let since = Instant::now();
        loop {
            match output(Command::new("umount").arg(self.mount_point())) {
                Err(_busy) if since.elapsed() < BUSY_FOR => sleep(RETRY_INTERVAL),
                unmounted => return unmounted.map(drop),
            }
        }
    }

    fn mount(&mut self) -> Result<(), Unavailable> {
        let device = self.device.as_deref().expect("the device is there before it is mounted");
        output(Command::new("mount").arg(device).arg(self.mount_point()))?;
        self.mounted = true;
        Ok(())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let point: &Path = &self.mount_point();
        let mut left = Vec::new();
        if self.mounted {
            // Lazily, because after a failed test a process may still have a file open. It must not keep the device.
            left.extend(output(Command::new("umount").arg("--lazy").arg(point)).err());
        }
        if let Some(device) = &self.device {
            left.extend(output(Command::new("losetup").arg("--detach").arg(device)).err());
        }
        for unavailable in left {
            crate::say(&format!("left behind: {unavailable}"));
        }
    }
}
