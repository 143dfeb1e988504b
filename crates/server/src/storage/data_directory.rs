//! The data directory, which holds everything durable: `lock`, `identity`, `name`, `log/`, `store/`, and `tls/` once
//! the built-in CA exists. A member of a cluster also has `members` and `tls/member.pem`, and a machine of a
//! directory has `tls/machine.pem`.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use handfast_protocol::{Incarnation, RemoteName};
use handfast_replica::ReplicaConfig;
use nix::unistd::gethostname;
use rustix::fs::{FlockOperation, flock};
use uuid::Uuid;

use super::identity::{Identity, IdentityUnreadable, Marks, MemberIdentity};
use crate::runtime::role::Role;

pub(crate) const NAME: &str = "name";
pub(crate) const TLS: &str = "tls";
pub(crate) const MEMBER_KEY: &str = "member.pem";
pub(crate) const MACHINE_KEYS: &str = "machine.pem";
pub(crate) const MEMBERS: &str = "members";
/// An empty file that exists while the only server of `--cluster` that has data waits for the others.
pub(crate) const FORMING: &str = "forming";
/// A file that exists until `handfast restore` has finished.
pub(crate) const RESTORING: &str = "restoring";

/// What a join writes before the identity, besides the directory `tls`.
const JOIN_FILES: [&str; 4] = [NAME, "name.new", MEMBERS, "members.new"];

/// A directory that is locked against other processes until this is dropped. It may have no identity yet.
#[derive(Debug)]
pub struct LockedDirectory {
    path: PathBuf,
    /// Holds the lock.
    _lock: File,
}

/// An opened data directory: locked against other processes until it is dropped.
#[derive(Debug)]
pub struct DataDirectory {
    locked: LockedDirectory,
    identity: Identity,
    member: Option<MemberIdentity>,
}

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    #[error("cannot {action} {path}: {cause}")]
    Io { action: &'static str, path: PathBuf, cause: io::Error },
    #[error(
        "cannot make private {path}, because another user owns it, as with the mount point of a volume; choose a \
         directory below it, such as --data {path}/data"
    )]
    NotOwned { path: PathBuf },
    #[error("{path} is in use by another process; stop that one, or choose another --data")]
    InUse { path: PathBuf },
    #[error("{path} is not empty and is not a Handfast data directory; choose an empty or new directory")]
    Foreign { path: PathBuf },
    #[error("{path} holds a restore that was interrupted; run handfast restore again")]
    Restoring { path: PathBuf },
    #[error("{path} belongs to a {found}, not to a {wanted}; serve it with {}, or choose another --data", found.program())]
    OtherRole { path: PathBuf, found: Role, wanted: Role },
    #[error("{path} is damaged: {cause}; restore it from a backup of the whole data directory")]
    Identity { path: PathBuf, cause: IdentityUnreadable },
    #[error("{path} cannot be used: {cause}; start a newer version")]
    Newer { path: PathBuf, cause: IdentityUnreadable },
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
    #[error(
        "{path} is a copy of member {name}'s directory, and two members must never have the same identity; start on \
         an empty directory, with --cluster or with --join and --replace {name}. Only if the other members are lost \
         for good, make it a single server with: handfast member recover"
    )]
    CopiedMember { path: PathBuf, name: RemoteName },
    #[error("{path} has begun to join a cluster; start it with --join or --cluster again, or empty the directory")]
    Joining { path: PathBuf },
    #[error("the queue manager of a cluster cannot be renamed to {given}; omit --name, or use --member-name")]
    Renamed { given: RemoteName },
}

impl DirectoryError {
    /// Whether the directory or the settings contradict the server's place in a cluster.
    pub fn concerns_membership(&self) -> bool {
        matches!(
            self,
            DirectoryError::CopiedMember { .. } | DirectoryError::Joining { .. } | DirectoryError::Renamed { .. }
        )
    }
}

impl LockedDirectory {
    /// Creates the directory with mode 0700 if necessary, and locks it.
    pub fn lock(path: &Path) -> Result<LockedDirectory, DirectoryError> {
        make_private(path)?;
        Ok(LockedDirectory { _lock: lock(path)?, path: path.to_owned() })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `None` for a directory that no server has used. Fails if it has other files.
    pub fn identity(&self) -> Result<Option<(Identity, Option<MemberIdentity>)>, DirectoryError> {
        let identity = read_identity(&self.path)?;
        if identity.is_none() {
            refuse_foreign(&self.path)?;
        }
        Ok(identity)
    }

    /// Opens the directory, or makes an empty one that of a new single server. A copy gets a new incarnation.
    pub fn open(self, role: Role) -> Result<DataDirectory, DirectoryError> {
        let path = self.path.clone();
        let (identity, member) = match self.identity()? {
            Some((Identity { role: found, .. }, _)) if found != role => {
                return Err(DirectoryError::OtherRole { path, found, wanted: role });
            }
            Some(found) if marks(&identity_path(&path))? == found.0.marks => found,
            Some((_, Some(member))) => return Err(DirectoryError::CopiedMember { path, name: member.name }),
            Some((copied, None)) => {
                tracing::warn!(path = %path.display(), "this data directory is a copy: a new incarnation begins");
                (self.begin_incarnation(role, copied.manager_id)?, None)
            }
            None if is_joining(&path) => return Err(DirectoryError::Joining { path }),
            None => (self.begin_incarnation(role, Uuid::now_v7())?, None),
        };
        self.opened(identity, member)
    }

    /// Makes an empty directory that of a single server which waits for others. It drops what a join has left.
    pub(crate) fn found_cluster(self, role: Role) -> Result<DataDirectory, DirectoryError> {
        // The member's key goes last, because only with it do the other files count as those of a join.
        let tls = fs::read_dir(self.path.join(TLS)).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut left: Vec<PathBuf> = JOIN_FILES.iter().map(|name| self.path.join(name)).chain(tls).collect();
        left.sort_by_key(|file| file.ends_with(MEMBER_KEY));
        for file in left.iter().filter(|file| file.exists()) {
            fs::remove_file(file).map_err(failed("remove", file))?;
        }
        write_private(&self.path, FORMING, |_| Ok(""))?;
        self.open(role)
    }

    /// Makes an empty directory that of a member, with the identity of its cluster (P63).
    pub(crate) fn create_member(
        self,
        role: Role,
        manager_id: Uuid,
        incarnation: Incarnation,
        member: MemberIdentity,
    ) -> Result<DataDirectory, DirectoryError> {
        let identity = write_identity(&self.path, (role, manager_id, incarnation), Some(&member), marks)?;
        self.opened(identity, Some(member))
    }

    /// Writes the identity of a single server with a new incarnation.
    pub(crate) fn begin_incarnation(&self, role: Role, manager_id: Uuid) -> Result<Identity, DirectoryError> {
        write_identity(&self.path, (role, manager_id, new_incarnation()?), None, marks)
    }

    fn opened(self, identity: Identity, member: Option<MemberIdentity>) -> Result<DataDirectory, DirectoryError> {
        for subdirectory in ["log", "store"] {
            make_private(&self.path.join(subdirectory))?;
        }
        Ok(DataDirectory { locked: self, identity, member })
    }
}

impl DataDirectory {
    /// Opens or creates the directory with mode 0700, and locks it. A copied directory gets a new incarnation.
    pub fn open(path: &Path, role: Role) -> Result<DataDirectory, DirectoryError> {
        LockedDirectory::lock(path)?.open(role)
    }

    /// `None` for a single server.
    pub fn member(&self) -> Option<&MemberIdentity> {
        self.member.as_ref()
    }

    pub fn member_number(&self) -> u64 {
        self.member.as_ref().map_or(ReplicaConfig::default().node_id, |member| member.number)
    }

    pub(crate) fn become_member(&mut self, member: MemberIdentity) -> Result<(), DirectoryError> {
        let Identity { role, manager_id, incarnation, .. } = self.identity;
        self.identity = write_identity(self.path(), (role, manager_id, incarnation), Some(&member), marks)?;
        self.member = Some(member);
        Ok(())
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
        let file = self.path().join(NAME);
        let known = fs::read_to_string(&file).ok().and_then(|text| RemoteName::new(text.trim()).ok());
        let name = match given {
            Some(given) if self.member.is_some() && known.as_ref() != Some(&given) => {
                return Err(DirectoryError::Renamed { given });
            }
            None if self.member.is_some() || known.is_some() => return Ok(known),
            given => given.or_else(host_name),
        };
        if let Some(name) = name.as_ref().filter(|name| known.as_ref() != Some(*name)) {
            write_name(self.path(), name)?;
        }
        Ok(name)
    }

    pub fn path(&self) -> &Path {
        self.locked.path()
    }

    pub fn log(&self) -> PathBuf {
        self.path().join("log")
    }

    pub fn store(&self) -> PathBuf {
        self.path().join("store")
    }
}

/// Stores the name that a server takes when it starts in this directory without `--name`.
pub(crate) fn write_name(path: &Path, name: impl Display) -> Result<(), DirectoryError> {
    write_private(path, NAME, |_| Ok(format!("{name}\n")))
}

/// The first label of this host's name, if it is valid as the name of a server.
pub(crate) fn host_name() -> Option<RemoteName> {
    let host = gethostname().ok()?.to_string_lossy().to_lowercase();
    RemoteName::new(host.split('.').next().unwrap_or_default()).ok()
}

pub fn failed<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> DirectoryError + 'a {
    move |cause| DirectoryError::Io { action, path: path.to_owned(), cause }
}

/// Creates a directory that only its owner can access, because queued messages are confidential.
pub fn make_private(path: &Path) -> Result<(), DirectoryError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create", path))?;
    let mode = fs::metadata(path).map_err(failed("look at", path))?.permissions().mode();
    if mode & 0o077 != 0 {
        fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(|cause| match cause.kind() {
            io::ErrorKind::PermissionDenied => DirectoryError::NotOwned { path: path.to_owned() },
            _ => failed("make private", path)(cause),
        })?;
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

fn read_identity(path: &Path) -> Result<Option<(Identity, Option<MemberIdentity>)>, DirectoryError> {
    let file = identity_path(path);
    match fs::read_to_string(&file) {
        Ok(text) => Identity::decode(&text).map(Some).map_err(|cause| match cause {
            IdentityUnreadable::Newer { .. } => DirectoryError::Newer { path: path.to_owned(), cause },
            IdentityUnreadable::Line { .. } => DirectoryError::Identity { path: file, cause },
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", &file)(error)),
    }
}

/// A join creates the member's key first, and the identity last.
fn is_joining(path: &Path) -> bool {
    let is_key = |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == MEMBER_KEY);
    !path.join("log").exists() && fs::read_dir(path.join(TLS)).is_ok_and(|mut entries| entries.any(is_key))
}

/// Refuses a directory that has files but no identity. Apart from a join, the identity is written first, so such files
/// are not Handfast's.
fn refuse_foreign(path: &Path) -> Result<(), DirectoryError> {
    if path.join(RESTORING).exists() {
        return Err(DirectoryError::Restoring { path: path.to_owned() });
    }
    let of_join = if is_joining(path) { &JOIN_FILES[..] } else { &[] };
    // A crash can leave `tls` without the member's key.
    let is_unused = |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == "member.new");
    let has_own_tls = is_joining(path) || fs::read_dir(path.join(TLS)).is_ok_and(|mut entries| entries.all(is_unused));
    let own = ["lock", "identity.new", "lost+found", FORMING, "forming.new"];
    for entry in fs::read_dir(path).map_err(failed("list", path))? {
        let name = entry.map_err(failed("list", path))?.file_name();
        if !own.iter().chain(of_join).chain(has_own_tls.then_some(&TLS)).any(|own| name == *own) {
            return Err(DirectoryError::Foreign { path: path.to_owned() });
        }
    }
    Ok(())
}

/// Writes the identity of a backup. Its marks match no file, so a server that starts there begins a new incarnation
/// (P3), even if the directory was moved.
pub fn write_identity_of_copy(path: &Path, role: Role, manager_id: Uuid) -> Result<(), DirectoryError> {
    write_identity(path, (role, manager_id, new_incarnation()?), None, |_| Ok(Marks { inode: 0, born: 0 })).map(drop)
}

fn new_incarnation() -> Result<Incarnation, DirectoryError> {
    Ok(Incarnation(getrandom::u64().map_err(DirectoryError::Random)?))
}

/// Writes the identity, with the marks of its own file. The rename does not change them.
fn write_identity(
    path: &Path,
    (role, manager_id, incarnation): (Role, Uuid, Incarnation),
    member: Option<&MemberIdentity>,
    marks: impl FnOnce(&Path) -> Result<Marks, DirectoryError>,
) -> Result<Identity, DirectoryError> {
    let mut identity = Identity { role, manager_id, incarnation, marks: Marks { inode: 0, born: 0 } };
    write_private(path, "identity", |new| {
        identity.marks = marks(new)?;
        Ok(identity.encode(member))
    })?;
    Ok(identity)
}

/// Atomically and durably writes a file that only its owner can read. `text` receives the path of the temporary file.
pub fn write_private<T: AsRef<[u8]>>(
    directory: &Path,
    name: &str,
    text: impl FnOnce(&Path) -> Result<T, DirectoryError>,
) -> Result<(), DirectoryError> {
    let (new, last) = (directory.join(name).with_extension("new"), directory.join(name));
    // A file left by an earlier crash might be a copy, so always create a new one.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove", &new)(error)),
        Ok(()) | Err(_) => {}
    }
    let mut file =
        OpenOptions::new().create_new(true).write(true).mode(0o600).open(&new).map_err(failed("create", &new))?;
    file.write_all(text(&new)?.as_ref()).map_err(failed("write", &new))?;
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
