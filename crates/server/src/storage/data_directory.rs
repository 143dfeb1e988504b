//! The data directory, which holds everything durable: `lock`, `identity`, `name`, `log/`, `store/`, and `tls/` once
//! the built-in CA exists.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use handfast_protocol::{Incarnation, RemoteName};
use nix::unistd::gethostname;
use rustix::fs::{FlockOperation, flock};
use uuid::Uuid;

use super::identity::{Identity, IdentityUnreadable, Marks};
use crate::runtime::role::Role;

/// An opened data directory: locked against other processes until it is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    identity: Identity,
    /// Holds the lock.
    _lock: File,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    #[error("cannot {action} {path}: {cause}")]
    Io { action: &'static str, path: PathBuf, cause: io::Error },
    #[error("{path} is in use by another process; stop that one, or choose another --data")]
    InUse { path: PathBuf },
    #[error("{path} is not empty and is not a Handfast data directory; choose an empty or new directory")]
    Foreign { path: PathBuf },
    #[error("{path} belongs to a {found}, not to a {wanted}; serve it with {}, or choose another --data", found.program())]
    OtherRole { path: PathBuf, found: Role, wanted: Role },
    #[error("{path} is damaged: {cause}; restore it from a backup of the whole data directory")]
    Identity { path: PathBuf, cause: IdentityUnreadable },
    #[error("{path} cannot be used: {cause}; start a newer version")]
    Newer { path: PathBuf, cause: IdentityUnreadable },
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
}

impl DataDirectory {
    /// Opens or creates the directory with mode 0700, and locks it. A copied directory gets a new incarnation.
    pub fn open(path: &Path, role: Role) -> Result<DataDirectory, DirectoryError> {
        make_private(path)?;
        let lock = lock(path)?;
        let identity = match read_identity(path)? {
            Some(Identity { role: found, .. }) if found != role => {
                return Err(DirectoryError::OtherRole { path: path.to_owned(), found, wanted: role });
            }
            Some(identity) if marks(&identity_path(path))? == identity.marks => identity,
            Some(copied) => {
                tracing::warn!(path = %path.display(), "this data directory is a copy: a new incarnation begins");
                write_identity(path, role, copied.manager_id, marks)?
            }
            None => {
                refuse_foreign(path)?;
                write_identity(path, role, Uuid::now_v7(), marks)?
            }
        };
        for subdirectory in ["log", "store"] {
            make_private(&path.join(subdirectory))?;
        }
        Ok(DataDirectory { path: path.to_owned(), identity, _lock: lock })
    }

    pub fn manager_id(&self) -> Uuid {
        self.identity.manager_id
    }

    pub fn incarnation(&self) -> Incarnation {
        self.identity.incarnation
    }

    /// Returns the name of this queue manager and stores it. Unless a name is given or already stored, the host name is
    /// used.
    pub fn name(&self, given: Option<RemoteName>) -> Result<Option<RemoteName>, DirectoryError> {
        let file = self.path.join("name");
        let known = fs::read_to_string(&file).ok().and_then(|text| RemoteName::new(text.trim()).ok());
        if given.is_none() && known.is_some() {
            return Ok(known);
        }
        let name = given.or_else(|| {
            let host = gethostname().ok()?.to_string_lossy().to_lowercase();
            RemoteName::new(host.split('.').next().unwrap_or_default()).ok()
        });
        if let Some(name) = name.as_ref().filter(|name| known.as_ref() != Some(*name)) {
            write_private(&self.path, "name", |_| Ok(format!("{name}\n")))?;
        }
        Ok(name)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    pub fn store(&self) -> PathBuf {
        self.path.join("store")
    }
}

pub fn failed<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> DirectoryError + 'a {
    move |cause| DirectoryError::Io { action, path: path.to_owned(), cause }
}

/// Creates a directory that only its owner can access, because queued messages are confidential.
pub fn make_private(path: &Path) -> Result<(), DirectoryError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create", path))?;
    let mode = fs::metadata(path).map_err(failed("look at", path))?.permissions().mode();
    if mode & 0o077 != 0 {
        fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(failed("make private", path))?;
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File, DirectoryError> {
    let file = path.join("lock");
    let open = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&file);
    let lock = open.map_err(failed("open", &file))?;
    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(lock),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(DirectoryError::InUse { path: path.to_owned() }),
        Err(errno) => Err(DirectoryError::Io { action: "lock", path: file, cause: errno.into() }),
    }
}

fn identity_path(path: &Path) -> PathBuf {
    path.join("identity")
}

fn read_identity(path: &Path) -> Result<Option<Identity>, DirectoryError> {
    let file = identity_path(path);
    match fs::read_to_string(&file) {
        Ok(text) => text.parse().map(Some).map_err(|cause| match cause {
            IdentityUnreadable::Newer { .. } => DirectoryError::Newer { path: path.to_owned(), cause },
            IdentityUnreadable::Line { .. } => DirectoryError::Identity { path: file, cause },
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", &file)(error)),
    }
}

/// Refuses a directory that has files but no identity. The identity is written first, so such files are not Handfast's.
fn refuse_foreign(path: &Path) -> Result<(), DirectoryError> {
    for entry in fs::read_dir(path).map_err(failed("list", path))? {
        let name = entry.map_err(failed("list", path))?.file_name();
        let ours = ["lock", "identity.new", "lost+found"];
        if !ours.iter().any(|own| name == *own) {
            return Err(DirectoryError::Foreign { path: path.to_owned() });
        }
    }
    Ok(())
}

/// Writes the identity of a backup. Its marks match no file, so a server that starts there begins a new incarnation
/// (P3), even if the directory was moved.
pub fn write_identity_of_copy(path: &Path, role: Role, manager_id: Uuid) -> Result<(), DirectoryError> {
    write_identity(path, role, manager_id, |_| Ok(Marks { inode: 0, born: 0 })).map(drop)
}

/// Writes the identity, with the marks of its own file. The rename does not change them.
fn write_identity(
    path: &Path,
    role: Role,
    manager_id: Uuid,
    marks: impl FnOnce(&Path) -> Result<Marks, DirectoryError>,
) -> Result<Identity, DirectoryError> {
    let incarnation = Incarnation(getrandom::u64().map_err(DirectoryError::Random)?);
    let mut identity = Identity { role, manager_id, incarnation, marks: Marks { inode: 0, born: 0 } };
    write_private(path, "identity", |new| {
        identity.marks = marks(new)?;
        Ok(identity.to_string())
    })?;
    Ok(identity)
}

/// Atomically and durably writes a file that only its owner can read. `text` receives the path of the temporary file.
pub fn write_private(
    directory: &Path,
    name: &str,
    text: impl FnOnce(&Path) -> Result<String, DirectoryError>,
) -> Result<(), DirectoryError> {
    let (new, last) = (directory.join(name).with_extension("new"), directory.join(name));
    // A file left by an earlier crash might be a copy, so always create a new one.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove", &new)(error)),
        Ok(()) | Err(_) => {}
    }
    let mut file =
        OpenOptions::new().create_new(true).write(true).mode(0o600).open(&new).map_err(failed("create", &new))?;
    file.write_all(text(&new)?.as_bytes()).map_err(failed("write", &new))?;
    file.sync_all().map_err(failed("sync", &new))?;
    fs::rename(&new, &last).map_err(failed("rename", &new))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed("sync", directory))?;
    Ok(())
}

fn marks(file: &Path) -> Result<Marks, DirectoryError> {
    let metadata = fs::metadata(file).map_err(failed("look at", file))?;
    let born = metadata.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    Ok(Marks { inode: metadata.ino(), born: born.map_or(0, |born| born.as_nanos()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_its_identity_and_is_private() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let first = DataDirectory::open(&path, Role::QueueManager).unwrap();
        let (manager, incarnation) = (first.manager_id(), first.incarnation());
        drop(first);
        let again = DataDirectory::open(&path, Role::QueueManager).unwrap();
        assert_eq!((again.manager_id(), again.incarnation()), (manager, incarnation));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn a_second_process_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let _first = DataDirectory::open(parent.path(), Role::QueueManager).unwrap();
        assert!(matches!(DataDirectory::open(parent.path(), Role::QueueManager), Err(DirectoryError::InUse { .. })));
    }

    #[test]
    fn p3_a_copied_directory_begins_a_new_incarnation() {
        let parent = tempfile::tempdir().unwrap();
        let (path, copy) = (parent.path().join("data"), parent.path().join("copy"));
        let original = DataDirectory::open(&path, Role::QueueManager).unwrap();
        let (manager, incarnation) = (original.manager_id(), original.incarnation());
        drop(original);
        fs::create_dir(&copy).unwrap();
        fs::copy(path.join("identity"), copy.join("identity")).unwrap();
        let copied = DataDirectory::open(&copy, Role::QueueManager).unwrap();
        assert_eq!(copied.manager_id(), manager);
        assert_ne!(copied.incarnation(), incarnation);
    }

    #[test]
    fn a_directory_of_the_other_role_is_refused_by_name() {
        let parent = tempfile::tempdir().unwrap();
        drop(DataDirectory::open(parent.path(), Role::Coordinator).unwrap());
        let before = fs::read(parent.path().join("identity")).unwrap();
        let refused = DataDirectory::open(parent.path(), Role::QueueManager).unwrap_err().to_string();
        let path = parent.path().display();
        assert_eq!(
            refused,
            format!(
                "{path} belongs to a coordinator, not to a queue manager; serve it with handfast-coordinator serve, or choose another --data"
            )
        );
        assert_eq!(fs::read(parent.path().join("identity")).unwrap(), before);
    }

    #[test]
    fn somebody_elses_directory_is_left_alone() {
        let parent = tempfile::tempdir().unwrap();
        fs::write(parent.path().join("thesis.txt"), "years of work").unwrap();
        assert!(matches!(DataDirectory::open(parent.path(), Role::QueueManager), Err(DirectoryError::Foreign { .. })));
    }
}
