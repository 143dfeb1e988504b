//! The route that reads the audit log.

use axum::response::Response;
use handfast_client::AuditFilter;
use handfast_json::AuditEntryRecord;
use handfast_protocol::parse_moment;
use handfast_server::wall_clock;
use serde::Deserialize;
use utoipa::IntoParams;

use super::Problem;
use super::caller::Caller;
use super::pages::{Pagination, page};
use super::parameters::{Parameters, flag};

/// The filter and pagination parameters of the audit log.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub struct AuditQuery {
    /// Only list records from this time on: an age such as `1d`, or an RFC 3339 time.
    since: Option<String>,
    /// Only list records before this time.
    until: Option<String>,
    /// Only list what this user has done.
    user: Option<String>,
    /// Only list records that concern this queue.
    queue: Option<String>,
    /// Only list one action, such as `queue.grant`, or all that begin with a word, such as `queue`.
    action: Option<String>,
    /// List the newest record first.
    #[param(value_type = Option<bool>)]
    newest_first: Option<String>,
    /// Continue behind the record with this `id`.
    after: Option<String>,
    /// Maximum number of items per page.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    limit: Option<String>,
}

/// Lists the records of the audit log, oldest first.
#[utoipa::path(
    get, path = "/audit", tag = "operation", operation_id = "listAuditRecords",
    params(AuditQuery),
    responses(
        (status = OK, description = "Changes and refused requests; a page can be empty and still have a next one",
            body = Vec<AuditEntryRecord>),
    ),
)]
pub async fn list(caller: Caller, Parameters(wanted): Parameters<AuditQuery>) -> Result<Response, Problem> {
    let AuditQuery { since, until, user, queue, action, newest_first, after, limit } = wanted;
    let moment = |name: &str, text: Option<String>| {
        let moment = text.map(|text| parse_moment(&text, wall_clock())).transpose();
        moment.map_err(|error| Problem::malformed(format!("{name}: {error}")))
    };
    let pagination = Pagination { after, limit };
    let after = pagination.after.as_deref().map(str::parse).transpose();
    let mut filter = AuditFilter::new().limit(pagination.limit()?);
    filter.after = after.map_err(|_| Problem::malformed("after: not the id of a record, as in after=120"))?;
    (filter.since, filter.until) = (moment("since", since)?, moment("until", until)?);
    (filter.user, filter.queue, filter.action) = (user, queue, action);
    filter.is_newest_first = flag("newest-first", newest_first.as_deref())?;
    let found = caller.client().await?.audit(&filter).await?;
    let next = found.next.map(|next| {
        let kept = [
            ("since", filter.since.map(|at| at.to_string())),
            ("until", filter.until.map(|at| at.to_string())),
            ("user", filter.user),
            ("queue", filter.queue),
            ("action", filter.action),
            ("newest-first", newest_first),
        ];
        pagination.next_with(next.to_string(), kept)
    });
    let records: Vec<AuditEntryRecord> = found.records.into_iter().map(AuditEntryRecord::from).collect();
    Ok(page(&records, next))
}
