//! What stands for send rows at a two-phase PostgreSQL, where no query sees the rows of a prepared transaction (P251).
//!
//! A setting has the number of the last send, and a rollback to a savepoint restores it. A send that finds a gap takes
//! an advisory lock for each of its two ends, and a prepared transaction keeps those. So the locks count the gaps, and
//! not the sends, which could fill the lock table.

use std::collections::BTreeSet;

use handfast_db::script::ROW;
use handfast_protocol::marker::send_row;
use handfast_protocol::{GlobalId, ResourceName, SendRows};

use super::early::key_of;

/// An expression for the start of a transaction.
pub const BEGIN: &str = "pg_catalog.set_config('handfast.send', '0', true)";

const LAST: &str = "pg_catalog.current_setting('handfast.send')";
const LOCK: &str = "pg_catalog.pg_advisory_xact_lock_shared";

/// The keys of the advisory locks of all prepared transactions.
pub const HELD: &str = "SELECT ARRAY (SELECT classid::int8 << 32 | objid::int8 FROM pg_locks \
                        WHERE locktype = 'advisory' AND objsubid = 1 AND pid IS NULL)";

/// The lock with this key stands for the marker row. The one that is higher by `n` says that a gap begins at the send
/// with that number, or has ended before it. `pg_locks` shows all databases of an instance, so each resource has its own
/// keys.
fn first_key(id: GlobalId, resource: &ResourceName) -> i64 {
    key_of(resource.as_str().bytes().chain(id.to_bytes())) >> 1
}

/// It fails after `RESET ALL`, which would make all earlier sends look undone.
pub fn send(id: GlobalId, resource: &ResourceName) -> String {
    let key = first_key(id, resource);
    format!(
        "SELECT CASE WHEN last + 1 < this THEN pg_catalog.concat({LOCK}({key} + last + 1), {LOCK}({key} + this)) END, \
         pg_catalog.set_config('handfast.send', CAST(this AS text), true) \
         FROM (SELECT CAST({LAST} AS int) AS last, CAST(X'{ROW}' AS int) AS this OFFSET 0) AS sends"
    )
}

/// Begins a gap behind the last send. After `RESET ALL` it takes no lock, so a transaction with sends rolls back.
pub fn close(id: GlobalId, resource: &ResourceName) -> String {
    let key = first_key(id, resource);
    format!("SELECT {LOCK}({key}), {LOCK}({key} + CAST({LAST} AS int) + 1) WHERE {LAST} <> ''")
}

/// The keys of the marker rows and send rows for which these locks stand.
pub fn found(resource: &ResourceName, rows: &[SendRows], locks: &BTreeSet<i64>) -> Vec<GlobalId> {
    let mut found = Vec::new();
    for SendRows { id, numbers } in rows {
        let key = first_key(*id, resource);
        let is_kept = |number: &u32| locks.range(key..=key + i64::from(*number)).count() % 2 == 1;
        found.extend(numbers.clone().filter(is_kept).map(|number| send_row(*id, number)));
        found.extend(locks.contains(&key).then_some(*id));
    }
    found
}

#[cfg(test)]
mod tests {
    use handfast_protocol::marker::Anchor;

    use super::*;

    #[test]
    fn a_send_is_found_outside_of_the_gaps() {
        let (id, other) = (Anchor::row(1), Anchor::row(2));
        let [shop, ledger] = ["shop", "ledger"].map(|name| ResourceName::new(name).unwrap());
        let mut locks = BTreeSet::from([0, 2, 4, 5].map(|number| first_key(id, &shop) + number));
        locks.extend([0, 1].map(|number| first_key(id, &ledger) + number));
        let rows = [id, other].map(|id| SendRows { id, numbers: 1..7 });
        assert_eq!(found(&shop, &rows, &locks), [send_row(id, 1), send_row(id, 4), id]);
    }
}
