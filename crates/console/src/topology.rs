//! The page with the members of the cluster. It shows this server's own view, so it also works without a leader.

use std::time::Duration;

use askama::Template;
use axum::extract::{Extension, State};
use axum::http::StatusCode;
use axum::response::Response;
use handfast_protocol::Rights;
use handfast_server::Principal;

use super::error::PageError;
use super::fields::Fields;
use super::format::{approximate, counted, visible};
use super::layout::{At, Layout};
use super::user::ConsoleUser;
use super::{Console, page};

#[derive(Debug, Template)]
#[template(path = "topology.html")]
struct TopologyPage {
    frame: Layout,
    /// This server is a member of a cluster, and not a single server.
    is_member: bool,
    may_fail: bool,
    summary: String,
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    name: String,
    address: String,
    role: String,
    state: String,
    behind: String,
    version: String,
    problems: Vec<String>,
}

pub async fn show(
    State(console): State<Console>,
    Extension(principal): Extension<Principal>,
    fields: Fields,
) -> Result<Response, PageError> {
    let stats = &console.sessions.resources.stats;
    if !stats.may(&principal, Rights::GET_PROPERTIES) {
        let text = "viewing the members requires the GetProperties permission; an administrator can grant it with: \
                    handfast user grant NAME GetProperties";
        return Err(PageError::new(StatusCode::FORBIDDEN, text));
    }
    let mut frame = Layout::without_badges(&console, &principal, At::Topology, "Topology");
    if stats.cluster.is_leader()
        && let Ok(user) = ConsoleUser::new(&console, principal).await
    {
        frame = Layout::new(&console, &user, &fields, At::Topology, "Topology").await.unwrap_or(frame);
    }
    let cluster = stats.cluster.members();
    let rows = cluster.members.iter().map(|member| Row {
        name: visible(&member.name),
        address: visible(&member.address),
        role: visible(&member.role),
        state: visible(&member.state),
        behind: behind(member.behind, Duration::from_millis(member.behind_ms)),
        version: visible(&member.version),
        problems: member.problems.iter().map(|problem| visible(problem)).collect(),
    });
    Ok(page(&TopologyPage {
        frame,
        is_member: stats.cluster.is_member(),
        may_fail: cluster.may_fail > 0,
        summary: visible(&cluster.summary),
        rows: rows.collect(),
    }))
}

fn behind(entries: u64, age: Duration) -> String {
    let entries = counted(entries, "entry", "entries");
    if age.as_secs() == 0 { entries } else { format!("{entries}, {}", approximate(age)) }
}
