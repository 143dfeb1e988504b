//! The page "Machines": the latest summary of each server that reports to this one. Only administrators see it.

use std::cmp::Reverse;
use std::time::Duration;

use askama::Template;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use handfast_json::{MachineReport, SummaryAlert};
use handfast_server::reports::latest;

use super::error::PageError;
use super::fields::{Fields, redirect};
use super::format::{approximate, grouped, visible};
use super::layout::{At, Layout};
use super::pager::Pager;
use super::user::{ConsoleUser, if_allowed};
use super::{Console, page};

#[derive(Debug, Template)]
#[template(path = "machines.html")]
struct MachinesPage {
    frame: Layout,
    is_collecting: bool,
    is_unused: bool,
    totals: [(&'static str, String); 5],
    wanted: String,
    rows: Vec<MachineRow>,
    pager: Pager,
}

#[derive(Debug)]
struct MachineRow {
    /// The name as the form sends it back.
    machine: String,
    name: String,
    console_url: Option<String>,
    version: String,
    is_silent: bool,
    age: String,
    backlog: String,
    dead_letters: String,
    in_doubt: String,
    alerts: Vec<SummaryAlert>,
    /// Names, and numbers of messages.
    queues: Vec<(String, String)>,
}

pub async fn list(State(console): State<Console>, user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    require_administrator(&console, &user)?;
    let frame = Layout::new(&console, &user, &fields, At::Machines, "Machines").await?;
    let mut reports = if_allowed(latest::list(&user.client).await)?.unwrap_or_default();
    let (is_unused, totals, wanted) = (reports.is_empty(), totals(&reports), fields.text("find").trim().to_lowercase());
    reports.retain(|report| report.machine.to_lowercase().contains(&wanted));
    reports.sort_by_key(|report| {
        let alerts = &report.summary.alerts;
        Reverse((report.silent, alerts.iter().any(|alert| alert.urgent), !alerts.is_empty()))
    });
    let (reports, pager) = Pager::cut(reports, &fields, "machines", &[("find", wanted.as_str())]);
    let rows = reports.into_iter().map(row).collect();
    Ok(page(&MachinesPage { frame, is_collecting: console.is_collecting, is_unused, totals, wanted, rows, pager }))
}

pub async fn act(State(console): State<Console>, user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    require_administrator(&console, &user)?;
    match fields.text("do") {
        "forget" => latest::forget(&user.client, fields.text("machine")).await?,
        other => return Err(PageError::unknown_action(other)),
    }
    Ok(redirect("machines", &[("done", "machine-forgotten")]))
}

fn require_administrator(console: &Console, user: &ConsoleUser) -> Result<(), PageError> {
    if user.is_administrator(console) {
        return Ok(());
    }
    Err(PageError::new(StatusCode::FORBIDDEN, "only administrators see the summaries of machines"))
}

fn totals(reports: &[MachineReport]) -> [(&'static str, String); 5] {
    let sum = |value: fn(&MachineReport) -> u64| grouped(reports.iter().map(value).fold(0, u64::saturating_add));
    [
        ("Machines", sum(|_| 1)),
        ("Silent", sum(|report| u64::from(report.silent))),
        ("With alerts", sum(|report| u64::from(!report.summary.alerts.is_empty()))),
        ("Dead letters", sum(|report| report.summary.dead_letters)),
        ("In doubt", sum(|report| report.summary.in_doubt)),
    ]
}

fn row(MachineReport { machine, age_seconds, silent, summary }: MachineReport) -> MachineRow {
    let shown = |alert: &SummaryAlert| SummaryAlert {
        urgent: alert.urgent,
        title: visible(&alert.title),
        text: visible(&alert.text),
    };
    MachineRow {
        name: visible(&machine),
        machine,
        version: visible(&summary.version),
        is_silent: silent,
        age: approximate(Duration::from_secs(age_seconds)),
        backlog: grouped(summary.backlog()),
        dead_letters: grouped(summary.dead_letters),
        in_doubt: grouped(summary.in_doubt),
        alerts: summary.alerts.iter().map(shown).collect(),
        queues: summary.queues.iter().map(|queue| (visible(&queue.name), grouped(queue.messages))).collect(),
        console_url: summary.console_url,
    }
}
