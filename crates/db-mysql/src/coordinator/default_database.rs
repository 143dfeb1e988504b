//! Checks the default database of an application's connection (P161). Handfast names its own tables with their
//! database, so the marker row reaches the registered one wherever the application's rows go.

use handfast_db::{WithinSql, copy_error};
use handfast_protocol::{DefaultDatabaseCheck, Resource};

use super::early::{fail_if, failure_if, lacks_server};
use crate::address::MysqlAddress;
use crate::script::error_of_use;
use crate::tables::unquoted;

/// The check of a joined database, which follows the application's work.
pub fn check_sql(check: &DefaultDatabaseCheck) -> String {
    format!("SET {}", assignment(check))
}

fn assignment(DefaultDatabaseCheck { id, resource }: &DefaultDatabaseCheck) -> String {
    let error = format!("concat({}, ' at {}, namely ', DATABASE())", copy_error(*id), resource.name);
    failure_if(&is_elsewhere(resource), &error_of_use(&error))
}

pub fn check_within(check: &DefaultDatabaseCheck, sql: &mut WithinSql) {
    // An application that ignores the error must not commit a marker row. The other checks save the round trip.
    match sql.opening.iter_mut().find(|statement| statement.starts_with("SET ")) {
        Some(checks) => *checks += &format!(", {}", assignment(check)),
        None => sql.opening.insert(0, check_sql(check)),
    }
    // A client rejects its messages if the closing SQL fails, and the probe works (P129).
    let fails = format!("{} OR {}", lacks_server(&check.resource), is_elsewhere(&check.resource));
    sql.probe = fail_if(&fails, &copy_error(check.id));
}

/// Null without a default database. Then, as in `information_schema`, a statement that writes must name its database.
fn is_elsewhere(resource: &Resource) -> String {
    let tenants = resource.address.parse::<MysqlAddress>().map(|address| address.tenants).unwrap_or_default();
    let declared = tenants.iter().map(|tenant| {
        let pattern = tenant.replace('!', "!!").replace('%', "!%").replace('_', "!_").replace('*', "%");
        format!("DATABASE() LIKE {} ESCAPE '!'", literal(&pattern))
    });
    let own = format!("DATABASE() IN ({}, 'information_schema')", literal(&unquoted(&resource.schema)));
    format!("(NOT ({}))", Vec::from_iter([own].into_iter().chain(declared)).join(" OR "))
}

/// In hexadecimal, a name has no character that a framework or an SQL mode could change.
fn literal(name: &str) -> String {
    format!("_utf8mb4 X'{}'", name.bytes().fold(String::new(), |all, byte| all + &format!("{byte:02x}")))
}
