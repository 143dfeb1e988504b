//! Turns a member into a single server, offline, when its cluster has lost the quorum for good (P83).

use std::fs;
use std::path::{Path, PathBuf};

use handfast_protocol::Timestamp;
use handfast_replica::{CopyError, offline};
use handfast_state_machine::{State, decode_batch};
use handfast_store_rocksdb::RocksStore;
use handfast_wal::disk::{DiskError, RealDisk};
use handfast_wal::{Log, LogOptions};

use super::error::ClusterError;
use super::registry::Stored;
use super::snapshot;
use crate::storage::data_directory::{DirectoryError, LockedDirectory, MEMBER_KEY, MEMBERS, TLS, failed};
use crate::storage::identity::Identity;

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("{} is not the data directory of a cluster's member", .0.display())]
    NotAMember(PathBuf),
    #[error("{} has not received any data from its cluster; recover another member, or erase it and restore a backup", .0.display())]
    Empty(PathBuf),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the log directory cannot be opened: {0}")]
    Disk(#[from] DiskError),
    #[error("the log cannot be opened: {0}")]
    Log(#[from] handfast_wal::OpenError),
    #[error(transparent)]
    Replica(#[from] CopyError),
    #[error("cannot generate random numbers: {0}")]
    Random(getrandom::Error),
}

/// A stopped member. Its directory stays locked until this is dropped.
pub struct Survivor {
    pub name: String,
    /// The names of the other members.
    pub others: Vec<String>,
    /// The last entry of its log.
    pub index: u64,
    pub term: u64,
    /// When that entry was proposed, if known.
    pub time: Option<Timestamp>,
    identity: Identity,
    log: Log<RealDisk>,
    directory: LockedDirectory,
}

/// Opens a member's directory, which may be a copy.
pub fn inspect(data: &Path) -> Result<Survivor, RecoverError> {
    let not_a_member = || RecoverError::NotAMember(data.to_owned());
    if !data.join("identity").exists() {
        return Err(not_a_member());
    }
    let directory = LockedDirectory::lock(data)?;
    let (identity, member) = directory.identity()?.ok_or_else(not_a_member)?;
    // An interrupted recovery has replaced the identity, but not removed the member's key yet.
    if member.is_none() && !data.join(TLS).join(MEMBER_KEY).exists() {
        return Err(not_a_member());
    }
    let salt = getrandom::u64().map_err(RecoverError::Random)?;
    let mut log = Log::open(RealDisk::open(&data.join("log"))?, LogOptions { salt, ..LogOptions::default() })?;
    snapshot::install(data, &mut log)?;
    if log.last_index() == 0 {
        return Err(RecoverError::Empty(data.to_owned()));
    }
    let (number, name) =
        member.map_or((0, "this member".to_owned()), |member| (member.number, member.name.to_string()));
    let members = Stored::read(data).known.roster.members;
    let others = members.into_iter().filter(|(id, _)| *id != number).map(|(_, member)| member.name).collect();
    let in_log = offline::last_payload(&log)?.and_then(|payload| decode_batch(&payload).ok()).map(|batch| batch.now);
    let in_store = || Some(State::open(&RocksStore::open_to_read(&data.join("store")).ok()?).ok()?.now());
    let (index, term, time) = (log.last_index(), offline::last_term(&log)?, in_log.or_else(in_store));
    Ok(Survivor { name, others, index, term, time, identity, log, directory })
}

/// The new incarnation is written first. From then on the lost members refuse this one, and it does not start until
/// its log names it as the only voter.
pub fn recover(Survivor { identity, mut log, directory, .. }: Survivor) -> Result<(), RecoverError> {
    directory.begin_incarnation(identity.role, identity.manager_id)?;
    offline::make_sole_voter(&mut log)?;
    for file in [directory.path().join(MEMBERS), directory.path().join(TLS).join(MEMBER_KEY)] {
        if file.exists() {
            fs::remove_file(&file).map_err(failed("remove", &file))?;
        }
    }
    Ok(())
}
