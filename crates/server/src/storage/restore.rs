//! Unpacks a backup's archive into an empty data directory (P155).
//!
//! The file `restoring` is created first, and becomes the identity last. So no server starts on what a killed restore
//! has left, and the next restore knows that it may delete it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::archive::{self, ArchiveError, Contents, IDENTITY};
use super::data_directory::{DirectoryError, LockedDirectory, NAME, RESTORING, TLS, failed, make_private};
use crate::limits::ARCHIVE_PART_BYTES;

const DIRECTORIES: [&str; 3] = ["log", "store", TLS];

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("{} is not empty; name a new directory", .0.display())]
    NotEmpty(PathBuf),
    #[error("nothing was restored: {0}")]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
}

/// After a failure, the directory is as it was, or still marked as an interrupted restore.
pub fn restore(input: impl Read, data: &Path) -> Result<Contents, RestoreError> {
    let data = &std::path::absolute(data).map_err(failed("find", data))?;
    check_empty(data)?;
    let created: Vec<&Path> = data.ancestors().take_while(|path| !path.exists()).collect();
    let added = [RESTORING, "lock"].map(|name| Some(data.join(name)).filter(|file| !file.exists()));
    let before = fs::metadata(data).ok();
    let _locked = LockedDirectory::lock(data)?;
    // Another process may have used the directory until now.
    check_empty(data)?;
    let contents = unpack(input, data).inspect_err(|_| {
        if remove_unpacked(data).is_ok() {
            // What remains after a failure here still counts as empty.
            added.iter().flatten().try_for_each(fs::remove_file).ok();
            match before {
                Some(before) => fs::set_permissions(data, before.permissions()).ok(),
                None => created.iter().try_for_each(fs::remove_dir).ok(),
            };
        }
    })?;
    data.ancestors().take(created.len() + 1).try_for_each(sync)?;
    Ok(contents)
}

fn check_empty(data: &Path) -> Result<(), RestoreError> {
    let mut ignored = vec!["lock", "lost+found"];
    if data.join(RESTORING).exists() {
        ignored.extend(DIRECTORIES.into_iter().chain([NAME, RESTORING]));
    }
    let entries = match fs::read_dir(data) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(failed("list", data))?,
    };
    for entry in entries {
        let name = entry.map_err(failed("list", data))?.file_name();
        if !ignored.iter().any(|ignored| name == *ignored) {
            return Err(RestoreError::NotEmpty(data.to_owned()));
        }
    }
    Ok(())
}

fn unpack(input: impl Read, data: &Path) -> Result<Contents, RestoreError> {
    let marker = data.join(RESTORING);
    private_file().create(true).open(&marker).map_err(failed("create", &marker))?;
    sync(data)?;
    remove_unpacked(data).map_err(failed("empty", data))?;
    let contents = archive::read(input, |path, bytes| {
        if let Some((directory, _)) = path.split_once('/') {
            make_private(&data.join(directory)).map_err(io::Error::other)?;
        }
        let mut file =
            BufWriter::with_capacity(ARCHIVE_PART_BYTES, private_file().create_new(true).open(data.join(path))?);
        io::copy(bytes, &mut file)?;
        file.into_inner()?.sync_all()
    })?;
    fs::write(&marker, contents.identity.to_string()).map_err(failed("write", &marker))?;
    let directories = DIRECTORIES.into_iter().map(|name| data.join(name)).filter(|path| path.exists());
    directories.chain([marker.clone(), data.to_owned()]).try_for_each(|path| sync(&path))?;
    fs::rename(&marker, data.join(IDENTITY)).map_err(failed("rename", &marker))?;
    Ok(contents)
}

fn remove_unpacked(data: &Path) -> io::Result<()> {
    let existing = |name: &str| Some(data.join(name)).filter(|path| path.exists());
    DIRECTORIES.into_iter().filter_map(existing).try_for_each(fs::remove_dir_all)?;
    existing(NAME).map_or(Ok(()), fs::remove_file)
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

fn sync(path: &Path) -> Result<(), DirectoryError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(failed("sync", path))
}
