//! The checks of `resource test`, which change no data.

use std::sync::Arc;

use handfast_db::limits::CALL_TIMEOUT;
use handfast_db::{Finding, Secrets};
use handfast_protocol::Resource;
use tokio::time::timeout;

use super::driver::lacks_table;
use super::qualification;
use crate::address::Address;
use crate::codec::{Isolation, Product};
use crate::failure::Failure;
use crate::limits::QUALIFIED_WITHIN;
use crate::session::{Session, Sessions};
use crate::sql::{Scratch, between};

const ONCE_REPAIRED: &str = "repair that, and run the command again";

pub async fn examine(resource: &Resource, secrets: &Secrets) -> Vec<Finding> {
    let examined = async {
        let mut session = Sessions::of(resource, secrets)?.open(Isolation::ReadCommitted).await?;
        let mut findings = check_settings(&mut session, &resource.address.parse()?).await?;
        session.check_writes().await?;
        findings.push(Finding::good("the database is the registered one, and takes writes"));
        let range = between(Scratch::Begun.row(0), Scratch::Begun.row(u128::MAX));
        let begun = session.rows(&Arc::clone(&session.sql).dialect.stored, &range).await?.len();
        findings.extend((begun > 0).then(|| {
            Finding::noted(
                format!("the statements of a trigger have committed by themselves {begun} times"),
                "remove the COMMIT from its procedure, and delete the rows of handfast_outcome that say 'begun'",
            )
        }));
        Ok(findings)
    };
    match timeout(CALL_TIMEOUT, examined).await.ok() {
        Some(Err(failure)) if lacks_table(&failure) => {
            let remedy = format!("if Handfast's tables were dropped, run: handfast resource repair {}", resource.name);
            vec![Finding::bad(failure.to_string(), remedy)]
        }
        result => reported(result),
    }
}

pub async fn qualify_again(resource: &Resource, secrets: &Secrets) -> Vec<Finding> {
    let qualified = async { Ok(qualification::run(&Arc::new(Sessions::of(resource, secrets)?)).await) };
    reported(timeout(QUALIFIED_WITHIN, qualified).await.ok())
}

/// `None` stands for a timeout.
pub fn reported(result: Option<Result<Vec<Finding>, Failure>>) -> Vec<Finding> {
    match result {
        Some(Ok(findings)) => findings,
        Some(Err(failure)) => vec![Finding::bad(failure.to_string(), ONCE_REPAIRED)],
        None => vec![Finding::bad("the database did not respond in time", ONCE_REPAIRED)],
    }
}

/// The checks that need none of Handfast's tables.
pub async fn check_settings(session: &mut Session, address: &Address) -> Result<Vec<Finding>, Failure> {
    let sql = Arc::clone(&session.sql);
    let (dialect, Product { name, version, driver, .. }) = (&sql.dialect, &session.connection.product);
    let connected = format!("connected to {name} {version} through {driver}, with the dialect {}", sql.setup.dialect);
    let mut findings = vec![match dialect.notice.as_str() {
        "" => Finding::good(connected),
        notice => Finding::noted(connected, format!("{notice}; test it at an empty database with: {CRASH_TEST}")),
    }];
    if !dialect.durable {
        findings.push(Finding::when(
            address.commits_are_durable,
            "you have confirmed that commits are durable",
            "this dialect cannot check that the database flushes each commit to disk before it answers",
            "check the database's settings, and confirm that with --commits-are-durable, or with ?commits-are-durable in the URL",
        ));
    }
    for query in dialect.checks.iter().chain([&dialect.guard]) {
        findings.extend(session.column(query).await?.into_iter().map(|problem| Finding::bad(problem, ONCE_REPAIRED)));
    }
    for query in &dialect.warnings {
        let warnings = match session.column(query).await {
            Err(failure) if failure.is_refusal() => vec![format!("a check of the dialect could not run: {failure}")],
            warnings => warnings?,
        };
        findings.extend(warnings.into_iter().map(|text| Finding::noted(text, "the resource works nevertheless")));
    }
    Ok(findings)
}

pub const CRASH_TEST: &str = "handfast crash-test --database odbc://USER@SOURCE";
