//! What standard output is connected to, and when that has the bytes that were written.

use std::fs::File;
use std::io;

use super::platform::stdout_file;

#[derive(Debug)]
pub enum Destination {
    /// It has the bytes after an fsync.
    File(File),
    /// Its reader has them once the pipe is empty.
    #[cfg(target_os = "linux")]
    Pipe(File),
    /// A terminal, a socket or a device, which gives no confirmation.
    Other,
}

impl Destination {
    pub fn of_stdout() -> io::Result<Destination> {
        let file = stdout_file()?;
        // A console of Windows has no metadata.
        Ok(match file.metadata().map(|metadata| metadata.file_type()) {
            Ok(kind) if kind.is_file() => Destination::File(file),
            #[cfg(target_os = "linux")]
            Ok(kind) if std::os::unix::fs::FileTypeExt::is_fifo(&kind) => Destination::Pipe(file),
            _ => Destination::Other,
        })
    }

    /// Whether [`Self::confirm`] waits for another program.
    pub fn has_reader(&self) -> bool {
        !matches!(self, Destination::File(_) | Destination::Other)
    }

    /// Blocks until the destination has everything that was flushed. Fails with `BrokenPipe` if a reader has left some.
    pub fn confirm(&self) -> io::Result<()> {
        match self {
            Destination::File(file) => file.sync_data(),
            #[cfg(target_os = "linux")]
            Destination::Pipe(pipe) => await_empty(pipe),
            Destination::Other => Ok(()),
        }
    }
}

/// No event reports that a pipe has become empty, so this polls, with growing pauses.
#[cfg(target_os = "linux")]
fn await_empty(pipe: &File) -> io::Result<()> {
    use std::sync::Once;
    use std::time::{Duration, Instant};

    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use rustix::io::{ioctl_fionread, retry_on_intr};

    const PAUSE_MAX: Duration = Duration::from_millis(50);
    // A parent that reads only after this process has exited would otherwise wait without an explanation.
    const EXPLAINED_AFTER: Duration = Duration::from_secs(10);
    static EXPLAINED: Once = Once::new();

    let (began, mut pause) = (Instant::now(), Duration::from_micros(20));
    loop {
        let timeout = Timespec { tv_sec: 0, tv_nsec: pause.subsec_nanos().into() };
        let is_closed = retry_on_intr(|| poll(&mut [PollFd::new(pipe, PollFlags::empty())], Some(&timeout)))? > 0;
        if ioctl_fionread(pipe)? == 0 {
            return Ok(());
        }
        if is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        if began.elapsed() >= EXPLAINED_AFTER {
            let note = "note: waiting until standard output is read; the message stays in its queue until then";
            EXPLAINED.call_once(|| super::output::print_note(note));
        }
        pause = PAUSE_MAX.min(2 * pause);
    }
}
