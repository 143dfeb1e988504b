//! The responses to an enlist, with the SQL that the resource's database writes for the client (P240).

use std::sync::Arc;
use std::time::Duration;

use handfast_coordinator::limits::TIMEOUT_MAX;
use handfast_coordinator::{Enlisted, Within};
use handfast_drivers::script::{Guard, Instance, Join, Script};
use handfast_drivers::{Drivers, WithinCaller, WithinSql, databases};
use handfast_protocol::{DefaultDatabaseCheck, GlobalId};
use handfast_wire::v1;

/// A client's request for a script.
#[derive(Debug)]
pub struct ScriptRequest {
    id: GlobalId,
    /// The time until the timeout of a worker's transaction under `within`.
    time_left: Option<Duration>,
    ends_session: bool,
    drivers: Arc<Drivers>,
}

impl ScriptRequest {
    pub fn of(wire: &v1::Enlist, drivers: &Arc<Drivers>) -> Option<ScriptRequest> {
        let id = wire.gtrid.parse().ok().filter(|_| wire.script)?;
        let time_left = (wire.limit_ms > 0).then(|| Duration::from_millis(wire.limit_ms).min(TIMEOUT_MAX));
        Some(ScriptRequest { id, time_left, ends_session: wire.ends_session, drivers: Arc::clone(drivers) })
    }
}

pub fn enlisted(Enlisted { xid, resource, check, .. }: &Enlisted, request: Option<&ScriptRequest>) -> v1::Enlisted {
    let (xid, sql) = (Some(xid.into()), check_sql(check.as_deref()));
    let mut wire = v1::Enlisted { xid, resource: Some(resource.into()), sql, ..v1::Enlisted::default() };
    if let Some((&ScriptRequest { id, ends_session, ref drivers, .. }, database)) =
        request.zip(databases::of(resource.kind))
    {
        let instance = drivers.instance(&resource.name);
        let write = |allows_xa| {
            database.join_script(Join { resource, id, probes: &wire.sql, instance, allows_xa, ends_session })
        };
        let script = write(true);
        let has_choice = resource.kind.is_last_resource() && script.as_ref().is_some_and(|script| script.is_xa);
        let without_xa = has_choice.then(|| write(false)).flatten();
        [wire.script, wire.script_without_xa] = [script, without_xa].map(|script| Some(encode(script?, instance)));
    }
    wire
}

pub fn opening(within: &Within, request: Option<&ScriptRequest>) -> v1::Enlisted {
    let Within { id, resource, .. } = within;
    let instance = request.map(|request| request.drivers.instance(&resource.name)).unwrap_or_default();
    let caller = match request {
        Some(&ScriptRequest { time_left: Some(time_left), ends_session, .. }) => {
            WithinCaller::Worker(Guard { time_left, instance, ends_session })
        }
        _ => WithinCaller::Program(instance),
    };
    let sql = within_sql_for(within, caller);
    let errors = databases::of(resource.kind).map(|database| database.error_codes(resource)).unwrap_or_default();
    v1::Enlisted {
        xid: Some((&id.branch(resource.name.bqual())).into()),
        resource: Some(resource.into()),
        sql: sql.opening,
        probe: sql.probe,
        needs_closing: sql.needs_closing,
        outage_errors: errors.outage,
        message_errors: errors.message,
        script: request.map(|_| encode(sql.script, instance)),
        script_without_xa: None,
    }
}

pub fn check_sql(check: Option<&DefaultDatabaseCheck>) -> Vec<String> {
    check.and_then(|check| Some(databases::of(check.resource.kind)?.default_database_sql(check))).unwrap_or_default()
}

/// For the statements that are the same for each caller.
pub fn within_sql(within: &Within) -> WithinSql {
    within_sql_for(within, WithinCaller::Program(Instance::default()))
}

fn within_sql_for(within: &Within, caller: WithinCaller) -> WithinSql {
    let Within { id, resource, number, anchor, probes_first, required_row, check } = within;
    let database = databases::of(resource.kind).expect("a last resource was attached through its database's driver");
    let mut sql = database.within_sql(resource, *id, *number, anchor.map_or(caller, WithinCaller::Anchored));
    sql.opening.extend(required_row.and_then(|row| database.require_row(resource, row)));
    sql.opening.extend(probes_first.then(|| sql.probe.clone()));
    if let Some(check) = check {
        database.add_default_database_check(check, &mut sql);
    }
    sql
}

fn encode(script: Script, instance: Instance) -> Box<v1::Script> {
    let Script {
        settings,
        begin,
        open,
        mark,
        send,
        close,
        commit,
        undo,
        roll_back,
        abort,
        find_mark,
        require_idle,
        is_xa,
    } = script;
    let (xa, statement_bytes_max) = (is_xa, instance.statement_bytes_max);
    Box::new(v1::Script {
        settings,
        begin,
        open,
        mark,
        send,
        close,
        commit,
        undo,
        roll_back,
        abort,
        find_mark,
        require_idle,
        xa,
        statement_bytes_max,
    })
}
