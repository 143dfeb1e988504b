//! Detects statements that can never succeed in a trigger's transaction (P22). Their errors look like a lost connection
//! or a lock conflict, or appear only at commit, so they must be recognised from the SQL text. Uncertain cases are
//! allowed.

use super::control::Dialect;
use super::statement::Statement;

/// Why a statement fails for every message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "it streams rows from or to the client, which triggers do not support; use INSERT with the message's values"
    )]
    Stream,
    #[error("it would prevent the transaction from committing; remove it")]
    NoCommit,
    #[error("it cannot run inside a transaction; remove it")]
    NoTransaction,
    /// Applies only to two-phase resources.
    #[error("the database cannot PREPARE a transaction with {0}; remove that, or add the resource without --two-phase")]
    NoPrepare(&'static str),
}

/// The obstacles among the statements of one transaction, each with the index of its statement.
pub fn obstacles(dialect: Dialect, statements: &[Statement]) -> Vec<(usize, Obstacle)> {
    let at = |index: usize| Some((index, find(dialect, &statements[index], &statements[index + 1..])?));
    (0..statements.len()).filter_map(at).collect()
}

fn find(dialect: Dialect, statement: &Statement, later: &[Statement]) -> Option<Obstacle> {
    let (words, outer) = (&statement.words, statement.words.outer());
    let has = |pair: [&str; 2]| outer.windows(2).any(|found| found == pair);
    let follows = |word| later.iter().any(|statement| statement.words.has(word));
    let switches_on =
        |name| words.has(name) && ["1", "ON", "TRUE", "'ON'", "'TRUE'"].iter().any(|word| words.has(word));
    match (dialect, words.first()) {
        (Dialect::Postgres, "COPY") if has(["FROM", "STDIN"]) || has(["TO", "STDOUT"]) => Some(Obstacle::Stream),
        // RESET ALL also clears the setting that identifies the transaction at commit (P6).
        (Dialect::Postgres, "RESET") if words.has("ALL") => Some(Obstacle::NoCommit),
        (Dialect::Postgres, "DECLARE") if has(["WITH", "HOLD"]) && !follows("CLOSE") => {
            Some(Obstacle::NoPrepare("a cursor WITH HOLD"))
        }
        (Dialect::Postgres, _) => at_postgres(&words.all(), &outer),
        (Dialect::Mysql, "LOAD") if has(["LOCAL", "INFILE"]) => Some(Obstacle::Stream),
        (Dialect::Mysql, "CREATE") if has(["CREATE", "TEMPORARY"]) => Some(Obstacle::NoPrepare("temporary tables")),
        (Dialect::Sqlite, "VACUUM") => Some(Obstacle::NoTransaction),
        (Dialect::Sqlite, "PRAGMA") if words.has("WAL_CHECKPOINT") => Some(Obstacle::NoTransaction),
        (Dialect::Sqlite, "PRAGMA") if switches_on("QUERY_ONLY") && !follows("QUERY_ONLY") => Some(Obstacle::NoCommit),
        _ => None,
    }
}

fn at_postgres(all: &[&str], outer: &[&str]) -> Option<Obstacle> {
    let calls = |name| outer.windows(2).any(|found| found == [name, "("]) && has_one_row(all, outer);
    let is_read_only = all.windows(3).any(|found| matches!(found, ["'TRANSACTION_READ_ONLY'", ",", "'ON'" | "'TRUE'"]));
    match outer {
        ["NOTIFY", ..] => Some(Obstacle::NoPrepare("NOTIFY")),
        ["LISTEN", ..] => Some(Obstacle::NoPrepare("LISTEN")),
        _ if makes_temporary(outer) => Some(Obstacle::NoPrepare("temporary objects")),
        _ if calls("PG_NOTIFY") => Some(Obstacle::NoPrepare("NOTIFY")),
        _ if calls("PG_EXPORT_SNAPSHOT") => Some(Obstacle::NoPrepare("an exported snapshot")),
        _ if calls("SET_CONFIG") && is_read_only => Some(Obstacle::NoCommit),
        _ => None,
    }
}

fn makes_temporary(outer: &[&str]) -> bool {
    (0..outer.len()).any(|at| match outer[at..] {
        ["CREATE" | "REPLACE" | "GLOBAL" | "LOCAL", "TEMP" | "TEMPORARY", ..] | ["TABLE", "PG_TEMP", ".", ..] => {
            outer[0] == "CREATE"
        }
        // A table or a schema may have such a name.
        ["INSERT" | "MERGE", "INTO", ..] | [_, "INTO", _, "FROM" | ".", ..] => false,
        [_, "INTO", "TEMP" | "TEMPORARY", _, ..] => true,
        _ => false,
    })
}

/// Whether a query calls its functions for every message: it has no condition, and reads no rows but the one that it inserts.
fn has_one_row(all: &[&str], outer: &[&str]) -> bool {
    let inserts_one = all.contains(&"INSERT") && all.contains(&"VALUES") && !all.contains(&"WHERE");
    let has_condition = outer.iter().any(|word| matches!(*word, "CASE" | "WHERE" | "HAVING" | "LIMIT" | "AND" | "OR"));
    match outer {
        _ if has_condition => false,
        ["SELECT", "*", "FROM", _, "("] => true,
        ["WITH", name, "AS", "(", "SELECT", .., "FROM", source] => name == source && inserts_one,
        ["INSERT", ..] => inserts_one,
        ["SELECT", ..] => !outer.contains(&"FROM"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{Mysql, Postgres, Sqlite};
    use super::Obstacle::{NoCommit, NoPrepare, NoTransaction, Stream};
    use super::*;

    #[test]
    fn p22_the_text_of_a_statement_shows_that_it_fails_for_every_message() {
        let table = [
            (Postgres, "copy t (a, b) from /* rows */ STDIN with (format csv);", Some(Stream)),
            (Postgres, "copy (select 1) to stdout", Some(Stream)),
            (Postgres, "copy (select * from stdin) to '/stdout'", None),
            (Postgres, "reset all;", Some(NoCommit)),
            (Postgres, "select set_config('transaction_read_only', 'on', true)", Some(NoCommit)),
            (Postgres, "listen a", Some(NoPrepare("LISTEN"))),
            (Postgres, "select pg_catalog.pg_notify('a', case when :a then 'b' end)", Some(NoPrepare("NOTIFY"))),
            (
                Postgres,
                "with n as (insert into t values (:a) returning a) select pg_notify('a', a) from n",
                Some(NoPrepare("NOTIFY")),
            ),
            (Postgres, "select pg_notify('a', 'b') where :a > 100", None),
            (Postgres, "select pg_notify('a', alarm) from unnest(:alarms) alarm", None),
            (Postgres, "with unused as (select pg_notify('a', 'b')) select 'pg_notify()'", None),
            (Postgres, "create local temp table a (b int)", Some(NoPrepare("temporary objects"))),
            (Postgres, "select 1 into temp a", Some(NoPrepare("temporary objects"))),
            (Postgres, "create table temp (b int)", None),
            (Postgres, "insert into temp values (1)", None),
            (Postgres, "declare a cursor with hold for select 1", Some(NoPrepare("a cursor WITH HOLD"))),
            (Postgres, "declare a cursor with hold for select 1; close a", None),
            (Postgres, "insert into t values (:a) returning pg_notify('a', a)", Some(NoPrepare("NOTIFY"))),
            (Postgres, "create table pg_temp.a (b int)", Some(NoPrepare("temporary objects"))),
            (Mysql, "load data local infile 'a' into table t", Some(Stream)),
            (Mysql, "load data infile 'a' into table local", None),
            (Mysql, "create temporary table a (b int)", Some(NoPrepare("temporary tables"))),
            (Sqlite, "pragma wal_checkpoint(full)", Some(NoTransaction)),
            (Sqlite, "pragma query_only = on", Some(NoCommit)),
            (Sqlite, "pragma main.query_only(1)", Some(NoCommit)),
            (Sqlite, "pragma query_only = on; pragma query_only = off", None),
        ];
        for (dialect, sql, expected) in table {
            let statements: Vec<_> = sql.split("; ").map(|sql| Statement::parse(dialect, sql).unwrap()).collect();
            assert_eq!(obstacles(dialect, &statements).first().map(|found| found.1), expected, "{sql}");
        }
    }
}
