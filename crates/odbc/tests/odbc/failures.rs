//! A child process that crashes or hangs, a copy of the server, and a database that stops flushing.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use handfast_db::Database;
use handfast_db_odbc::Odbc;
use handfast_protocol::{CallFailed, Outcome, ResourceRequest, ResourceResponse};
use handfast_test_odbc::{DataSource, Engine, POSTGRES_DIALECT};

use crate::world::{ATTACH, id, install, secrets, secrets_with};

const FENCED: Result<ResourceResponse, CallFailed> = Ok(ResourceResponse::Fenced(Outcome::RolledBack));

fn fence(sequence: u64) -> ResourceRequest {
    ResourceRequest::Fence { id: id(sequence) }
}

#[tokio::test]
async fn a_process_that_crashes_or_hangs_is_replaced_and_stops_no_other_resource() {
    let source = DataSource::postgres();
    let resource = install(&source, None).await.unwrap().resource;
    let (script, pid) = (source.path("start"), source.path("pid"));
    // A child of another thread could inherit a file that this process writes, which could then not be run.
    let text = format!("#!/bin/sh\necho $$ >{}\nexec {} \"$@\"", pid.display(), env!("CARGO_BIN_EXE_handfast-odbc"));
    Command::new("sh").args(["-c", "echo \"$1\" >\"$2\"", "sh", &text]).arg(&script).status().unwrap();
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
    let driver = Odbc.driver(&resource, &secrets_with(&source, &[("HANDFAST_ODBC", script.to_str().unwrap())]), 1);
    let other = Odbc.driver(&resource, &secrets(&source), 1);
    for (sequence, signal) in [(1, "-KILL"), (2, "-STOP")] {
        assert_eq!(driver.call(fence(0)).await, FENCED);
        let before = std::fs::read_to_string(&pid).unwrap();
        assert!(Command::new("sh").arg("-c").arg(format!("kill {signal} {before}")).status().unwrap().success());
        let recovers = async { while driver.call(fence(sequence)).await != FENCED {} };
        let (recovered, beside) =
            tokio::join!(tokio::time::timeout(Duration::from_secs(60), recovers), other.call(fence(9)));
        assert_eq!((recovered, beside), (Ok(()), FENCED));
        assert_ne!(std::fs::read_to_string(&pid).unwrap(), before);
    }
}

#[tokio::test]
async fn p3_the_lock_excludes_a_copy_and_p49_the_guard_withholds_outcomes() {
    let source = DataSource::postgres();
    let resource = install(&source, Some(POSTGRES_DIALECT)).await.unwrap().resource;
    let [original, copy, member] = [1, 1, 2].map(|member| Odbc.driver(&resource, &secrets(&source), member));
    original.call(ATTACH).await.unwrap();
    member.call(ATTACH).await.unwrap();
    assert!(copy.call(ATTACH).await.unwrap_err().to_string().contains("another server with the same id"));
    drop(original);
    copy.call(ATTACH).await.unwrap();

    let Engine::Postgres(server) = &source.engine else { unreachable!() };
    server.psql("ALTER SYSTEM SET fsync = off").unwrap();
    server.psql("SELECT pg_reload_conf()").unwrap();
    while server.psql("SHOW fsync").unwrap().trim() != "off" {}
    assert!(copy.call(fence(1)).await.unwrap_err().to_string().contains("fsync is off"));
}

#[tokio::test]
async fn only_a_row_that_was_read_back_decides_and_a_failing_probe_is_no_open_marker() {
    let source = DataSource::postgres();
    let resource = install(&source, None).await.unwrap().resource;
    let driver = Odbc.driver(&resource, &secrets(&source), 1);
    assert_eq!(driver.call(fence(0)).await, FENCED);
    let Engine::Postgres(server) = &source.engine else { unreachable!() };
    let on_insert = |body: &str| {
        let function = "CREATE OR REPLACE FUNCTION meddle() RETURNS trigger LANGUAGE plpgsql";
        let trigger = "CREATE OR REPLACE TRIGGER meddle BEFORE INSERT ON handfast_outcome FOR EACH ROW";
        server.psql(&format!("{function} AS 'BEGIN {body}; END'; {trigger} EXECUTE FUNCTION meddle()")).unwrap();
    };
    // An insert that succeeds without a row, and a duplicate key without one.
    for body in ["RETURN NULL", "RAISE unique_violation"] {
        on_insert(body);
        driver.call(ResourceRequest::FenceAll { ids: vec![id(0), id(1)] }).await.unwrap_err();
    }
    on_insert("RAISE disk_full");
    let inspect = ResourceRequest::Inspect { ids: vec![id(2)], is_prompt: false };
    let fails = async { while driver.call(inspect.clone()).await.is_ok() {} };
    tokio::time::timeout(Duration::from_secs(60), fails).await.unwrap();
}
