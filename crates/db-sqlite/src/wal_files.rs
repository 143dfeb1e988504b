//! Sets the group of the `-wal` and `-shm` files. SQLite gives them the database's mode, but the owner and group of the
//! process that creates them. That would lock out the database's other users, even its owner, for as long as the
//! process keeps the files open.

use std::fs::{self, Metadata};
use std::os::unix::fs::{MetadataExt, lchown};

use handfast_db::Finding;
use rusqlite::Connection;

const GROUP_WRITES: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;

/// Sets the group of both files to the database's group, if this process is permitted to. The finding names the users
/// who remain locked out.
///
/// Neither file is opened, because closing it would release this process's locks on it.
pub fn share_with_group(connection: &Connection) -> Option<Finding> {
    // SQLite creates the files at the first read.
    connection.query_row("PRAGMA schema_version", [], |_| Ok(())).ok()?;
    let path = connection.path()?;
    let database = fs::metadata(path).ok().filter(|database| database.mode() & OTHERS_WRITE == 0)?;
    let findings = ["-wal", "-shm"].map(|ending| share(&format!("{path}{ending}"), &database));
    findings.into_iter().flatten().next()
}

fn share(path: &str, database: &Metadata) -> Option<Finding> {
    let file = fs::symlink_metadata(path).ok()?;
    let (owner, group, group_writes) = (database.uid(), database.gid(), database.mode() & GROUP_WRITES != 0);
    if file.gid() != group
        && let Err(error) = lchown(path, None, Some(group))
        && group_writes
    {
        return Some(Finding::noted(
            format!(
                "cannot assign {path} to the database's group {group} ({error}), so that group cannot open the \
                 database while the file exists"
            ),
            "assign the directory to that group, run chmod g+s on it, and restart the server",
        ));
    }
    let is_locked_out = file.uid() != owner && owner != 0 && !(group_writes && may_be_in_group(owner, group));
    is_locked_out.then(|| {
        Finding::noted(
            format!(
                "{path} belongs to user {}, so the database's owner {owner} cannot open the database while the file \
                 exists",
                file.uid()
            ),
            "add the owner and the server's user to the database's group, run chmod g+w on the database, and restart \
             both",
        )
    })
}

/// True also for a user that the system does not list.
#[cfg(target_os = "linux")]
fn may_be_in_group(user: u32, group: u32) -> bool {
    use nix::unistd::{User, getgrouplist};
    let groups = || {
        let user = User::from_uid(user.into()).ok()??;
        getgrouplist(&std::ffi::CString::new(user.name).ok()?, user.gid).ok()
    };
    groups().is_none_or(|groups| groups.contains(&group.into()))
}

#[cfg(not(target_os = "linux"))]
fn may_be_in_group(_: u32, _: u32) -> bool {
    true
}
