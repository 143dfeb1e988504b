//! Creates a store or opens an existing one.
//!
//! A new store is built in a directory ending in `.new` and then renamed, so an existing directory always holds a
//! complete store. A missing file therefore means corruption (P29). RocksDB by itself would silently create an empty
//! store if its `CURRENT` file were lost.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use handfast_store::Family;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME, Error, ErrorKind, Options};

use super::manifest::{self, TornManifest};
use super::{OpenError, options};

/// Only the owner may read the messages.
const MODE: u32 = 0o700;

pub fn open(dir: &Path, db_options: &Options) -> Result<DB, OpenError> {
    if is_empty(dir).map_err(directory(dir, "read"))? {
        create(dir, db_options.clone())?;
    }
    if let Some(cause) = manifest::find_recyclable_record(dir) {
        return Err(OpenError::Damaged { dir: dir.to_path_buf(), cause });
    }
    match DB::open_cf_descriptors(db_options, dir, options::families()) {
        Ok(database) => Ok(database),
        Err(error) => match open_after_power_cut(dir, db_options, &error).map_err(directory(dir, "repair"))? {
            Some(database) => Ok(database),
            None => Err(classify(dir, &error)),
        },
    }
}

/// Writes nothing, and needs no lock.
pub fn open_to_read(dir: &Path, db_options: &Options) -> Result<DB, OpenError> {
    let opened = DB::open_cf_descriptors_read_only(db_options, dir, options::families(), false);
    opened.map_err(|error| classify(dir, &error))
}

/// Truncates a torn MANIFEST, which RocksDB reports as corruption, and opens the store. Returns `None` if that was not
/// the cause of `error`.
fn open_after_power_cut(dir: &Path, db_options: &Options, error: &Error) -> io::Result<Option<DB>> {
    if error.kind() != ErrorKind::Corruption {
        return Ok(None);
    }
    let Some(repair) = TornManifest::truncate(dir)? else { return Ok(None) };
    match DB::open_cf_descriptors(db_options, dir, options::families()) {
        Ok(database) => {
            tracing::warn!(store = %dir.display(), torn = ?repair.torn, "truncated a torn write at the end of the RocksDB MANIFEST");
            repair.keep()?;
            Ok(Some(database))
        }
        Err(_) => repair.undo().map(|()| None),
    }
}

/// Whether there is no such directory, or nothing in it.
fn is_empty(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(error),
    }
}

fn create(dir: &Path, mut db_options: Options) -> Result<(), OpenError> {
    let mut name = dir.as_os_str().to_owned();
    name.push(".new");
    let new = PathBuf::from(name);
    if new.exists() {
        // An earlier process crashed while creating the store.
        fs::remove_dir_all(&new).map_err(directory(&new, "remove"))?;
    }
    DirBuilder::new().mode(MODE).create(&new).map_err(directory(&new, "create"))?;
    db_options.create_if_missing(true);
    db_options.create_missing_column_families(true);
    let database = DB::open_cf_descriptors(&db_options, &new, options::families());
    // Close it before the rename, because RocksDB remembers the name of its directory.
    drop(database.map_err(|error| classify(&new, &error))?);
    sync(&new).map_err(directory(&new, "fsync"))?;
    fs::rename(&new, dir).map_err(directory(dir, "create"))?;
    let parent = match dir.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    };
    sync(parent).map_err(directory(parent, "fsync"))
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn directory(dir: &Path, action: &'static str) -> impl FnOnce(io::Error) -> OpenError {
    let dir = dir.to_path_buf();
    move |cause| OpenError::Directory { dir, action, cause }
}

/// Converts a RocksDB error into an error with a remedy.
fn classify(dir: &Path, error: &Error) -> OpenError {
    let cause = error.to_string();
    let dir = dir.to_path_buf();
    match error.kind() {
        ErrorKind::IOError if cause.contains("/LOCK:") => OpenError::Locked { dir },
        ErrorKind::IOError if !cause.contains("No such file") => OpenError::Failed { dir, cause },
        ErrorKind::InvalidArgument => match unknown_family(&dir) {
            Some(family) => OpenError::Newer { dir, family },
            None => OpenError::Damaged { dir, cause },
        },
        ErrorKind::IOError | ErrorKind::Corruption | ErrorKind::NotFound => OpenError::Damaged { dir, cause },
        ErrorKind::NotSupported
        | ErrorKind::MergeInProgress
        | ErrorKind::Incomplete
        | ErrorKind::ShutdownInProgress
        | ErrorKind::TimedOut
        | ErrorKind::Aborted
        | ErrorKind::Busy
        | ErrorKind::Expired
        | ErrorKind::TryAgain
        | ErrorKind::CompactionTooLarge
        | ErrorKind::ColumnFamilyDropped
        | ErrorKind::Unknown => OpenError::Failed { dir, cause },
    }
}

fn unknown_family(dir: &Path) -> Option<String> {
    let known = Family::ALL.map(options::name);
    let found = DB::list_cf(&Options::default(), dir).ok()?;
    found.into_iter().find(|name| name != DEFAULT_COLUMN_FAMILY_NAME && !known.contains(&name.as_str()))
}
