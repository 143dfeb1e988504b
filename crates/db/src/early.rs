//! Marker rows that are inserted before the work: the SQL that runs in an application's transaction, and what the
//! drivers share to check such rows (P125).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use handfast_protocol::marker::{Anchor, COMMITTED, COPY_ERROR, ROLLED_BACK};
use handfast_protocol::{GlobalId, MarkerState, Outcome, Resource};

use crate::script::{Guard, Instance, Script};

/// The statements that a client runs in order, through any framework. Each is a single statement without parameters or
/// results, and has no character that a framework could take for a parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WithinSql {
    /// Runs before the work, and inserts the marker row.
    pub opening: Vec<String>,
    /// Runs after the prepare.
    pub closing: Vec<String>,
    /// Runs if the marker row is gone. It has no effect. It fails in a failed transaction (P129), and where a database
    /// can tell, at a copy (P161).
    pub probe: String,
    /// No client may leave out the closing SQL. Where a check can take an absent marker for an open one, only that
    /// shows that it is gone.
    pub needs_closing: bool,
    /// The settings of the connection, and with a guard, what ends the transaction.
    pub script: Script,
}

/// Who calls `within`.
#[derive(Debug, Clone, Copy)]
pub enum WithinCaller {
    /// A transaction of the program.
    Program(Instance),
    /// A call that begins its own transaction, and has set an anchor (P137).
    Anchored(Anchor),
    /// A worker, whose adapter owns the database's transaction.
    Worker(Guard),
}

impl WithinCaller {
    pub fn anchor(self) -> Option<Anchor> {
        if let WithinCaller::Anchored(anchor) = self { Some(anchor) } else { None }
    }

    pub fn guard(self) -> Option<Guard> {
        if let WithinCaller::Worker(guard) = self { Some(guard) } else { None }
    }
}

/// The statements of an anchor (P137), in which a client replaces `{slot}` and `{token}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnchorSql {
    pub set: String,
    /// Undoes `set` if that keeps the transaction from committing. Otherwise it is empty.
    pub unset: String,
}

impl AnchorSql {
    /// An anchor that is a row among the marker rows.
    pub fn row(tables: (&str, &str), resource: &Resource) -> AnchorSql {
        let zero = Anchor::row(0).to_gtrid().to_string();
        let key = format!("X'{}{{token}}'", &zero[..zero.len() - 2 * size_of::<u128>()]);
        AnchorSql { set: insert_marker(tables, resource, &key, "", None), unset: String::new() }
    }
}

/// SQL that inserts the marker row. In another database, or unless `also` holds, the outcome is null and is refused. If
/// the query `anchor` finds no row, it does nothing, because it then runs in a transaction that is not meant.
pub fn insert_marker(
    (outcome, identity): (&str, &str),
    resource: &Resource,
    gtrid: &str,
    also: &str,
    anchor: Option<&str>,
) -> String {
    let values = format!("{gtrid}, (SELECT '{COMMITTED}' FROM {identity} WHERE resource_id = '{}'{also})", resource.id);
    match anchor {
        Some(anchor) => format!("INSERT INTO {outcome} (gtrid, outcome) SELECT {values} WHERE EXISTS ({anchor})"),
        None => format!("INSERT INTO {outcome} (gtrid, outcome) VALUES ({values})"),
    }
}

/// The key of a lock that this process holds at the resource's address. No dump, snapshot or replica has that lock, so
/// it identifies the instance that the server uses (P161).
pub fn presence_key(resource: &Resource) -> u64 {
    static PROCESS: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    PROCESS.hash_one(&resource.address)
}

/// SQL for the text with which a probe fails at a copy. It has two parts, because ORMs quote a statement in any of its
/// errors.
pub fn copy_error(id: GlobalId) -> String {
    format!("concat('{COPY_ERROR}', '{}')", id.sequence)
}

/// Combines a test for "open" with a later read of the rows. A row that was read is stored, even if its transaction had
/// yet to release its locks, so the markers of one commit are all found at once.
pub fn marker_states(ids: &[GlobalId], open: &BTreeSet<GlobalId>, stored: &BTreeSet<GlobalId>) -> Vec<MarkerState> {
    let state = |id| match (stored.contains(id), open.contains(id)) {
        (true, _) => MarkerState::Stored,
        (false, true) => MarkerState::Open,
        (false, false) => MarkerState::Absent,
    };
    ids.iter().map(state).collect()
}

/// Reads the `outcome` column of a marker row. The error is the text that was found.
pub fn read_outcome(text: &str) -> Result<Outcome, String> {
    match text {
        COMMITTED => Ok(Outcome::Committed),
        ROLLED_BACK => Ok(Outcome::RolledBack),
        other => Err(other.to_owned()),
    }
}

/// Puts the rows of a fence, each a gtrid and an outcome, into the order of `ids`.
pub fn fenced_outcomes(ids: &[GlobalId], rows: Vec<(Vec<u8>, String)>) -> Result<Vec<Outcome>, String> {
    let rows: BTreeMap<Vec<u8>, String> = rows.into_iter().collect();
    let outcome = |id: &GlobalId| read_outcome(rows.get(id.to_bytes().as_slice()).ok_or("no row")?);
    ids.iter().map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_marker_is_not_open_although_its_lock_is_still_held() {
        let ids = [1, 2, 3].map(Anchor::row);
        let states = marker_states(&ids, &BTreeSet::from([ids[0], ids[1]]), &BTreeSet::from([ids[0]]));
        assert_eq!(states, [MarkerState::Stored, MarkerState::Open, MarkerState::Absent]);
    }
}
