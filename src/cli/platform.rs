//! What the commands that run on every system do differently on each.

use std::fs::{File, Metadata};
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

/// Only then can the server be on this host.
pub const IS_LINUX: bool = cfg!(target_os = "linux");

/// The keys that end the input at a terminal.
pub const END_OF_INPUT: &str = if cfg!(windows) { "Ctrl-Z and Enter" } else { "Ctrl-D" };

/// The absolute path of a file that the server opens, because the server may have another working directory.
pub fn path_at_server(path: &Path) -> io::Result<PathBuf> {
    if IS_LINUX {
        std::path::absolute(path)
    } else if path.as_os_str().as_encoded_bytes().starts_with(b"/") {
        Ok(path.to_owned())
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "a path on the server's host must begin with /"))
    }
}

/// Standard input for another thread, which reads it with a larger buffer, and its size if it is a file.
pub fn bulk_stdin() -> io::Result<(Box<dyn Read + Send>, Option<u64>)> {
    // As a file, a console of Windows would give text in its code page, and end at Ctrl-C.
    if io::stdin().is_terminal() {
        return Ok((Box::new(io::stdin()), None));
    }
    #[cfg(unix)]
    let input = std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned();
    #[cfg(windows)]
    let input = std::os::windows::io::AsHandle::as_handle(&io::stdin()).try_clone_to_owned();
    let file = File::from(input?);
    let bytes = file.metadata().ok().filter(Metadata::is_file).map(|metadata| metadata.len());
    Ok((Box::new(file), bytes))
}

/// Creates a new file that only its owner may read. On Windows, it inherits the permissions of its directory.
pub fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

/// Makes the names in a directory durable.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    let mut options = File::options();
    #[cfg(windows)]
    {
        /// Windows opens a directory only with this flag, and flushes only what is open for writing.
        const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
        std::os::windows::fs::OpenOptionsExt::custom_flags(options.write(true), FILE_FLAG_BACKUP_SEMANTICS);
    }
    match options.read(true).open(path)?.sync_all() {
        // A network share flushes no directory: ERROR_INVALID_FUNCTION or ERROR_NOT_SUPPORTED.
        Err(error) if cfg!(windows) && matches!(error.raw_os_error(), Some(1 | 50)) => Ok(()),
        synced => synced,
    }
}
