//! The queue list. The core searches, sorts and paginates it, so that it stays fast with 100,000 queues.

use askama::Template;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use handfast_protocol::Settings;
use handfast_queue::leader::{QueueOrder, QueueSearch, QueueView};

use super::error::PageError;
use super::fields::{Fields, address};
use super::format::{approximate, grouped, rate};
use super::layout::{At, Layout};
use super::limits::QUEUES_SHOWN;
use super::overview::Found;
use super::user::ConsoleUser;
use super::{Console, page};
use handfast_server::wall_clock;

#[derive(Debug, Template)]
#[template(path = "queues.html")]
struct QueuesPage {
    frame: Layout,
    search: String,
    heads: Vec<ColumnHead>,
    rows: Vec<QueueRow>,
    /// Such as `1 to 100 of 2,000`.
    range: String,
    has_any: bool,
    /// Addresses of the neighbouring pages; empty if there is none.
    before: String,
    after: String,
}

#[derive(Debug)]
struct ColumnHead {
    text: &'static str,
    /// The address that sorts by this column.
    link: String,
    is_sorted: bool,
    /// Left out on narrow screens.
    is_wide: bool,
}

#[derive(Debug)]
struct QueueRow {
    name: String,
    is_full: bool,
    is_temporary: bool,
    messages: String,
    scheduled: String,
    journaled: String,
    oldest: String,
    sent: String,
    received: String,
    readers: String,
    in_doubt: String,
}

/// The sortable columns: query value, heading, and whether the column is hidden on narrow screens. The age of the
/// oldest message is not sortable, because it is only known for one page of queues.
const COLUMNS: [(&str, &str, bool); 6] = [
    ("", "Queue", false),
    ("messages", "Messages", false),
    ("sent", "In per second", true),
    ("received", "Out per second", true),
    ("readers", "Consumers", true),
    ("in-doubt", "In doubt", true),
];

pub async fn list(State(console): State<Console>, user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    let (search, sort) = (fields.text("search").trim(), fields.text("sort"));
    let from = usize::try_from(fields.number("from")).unwrap_or(usize::MAX);
    let order = order_by(&console, sort);
    let wanted = search.to_lowercase();
    let query = QueueSearch { wanted, order, from, limit: QUEUES_SHOWN, among: None };
    let Found { all, found: count, page: queues } = console.find_queues(&user, query).await?;
    let first = from.min(count);
    let rows: Vec<QueueRow> = queues.iter().map(|queue| row(&console, queue)).collect();
    let address = |sort: &str, from: usize| {
        let from = if from > 0 { from.to_string() } else { String::new() };
        address("/queues", &[("search", search), ("sort", sort), ("from", &from)])
    };
    let head = |(name, text, is_wide): (&str, &'static str, bool)| ColumnHead {
        text,
        link: address(name, 0),
        is_sorted: name == sort,
        is_wide,
    };
    let (end, last) = (first + rows.len(), grouped(count as u64));
    Ok(page(&QueuesPage {
        frame: Layout::new(&console, &user, &fields, At::Queues, "Queues").await?,
        search: search.to_owned(),
        heads: COLUMNS.map(head).into(),
        range: if rows.is_empty() {
            String::new()
        } else {
            format!("{} to {} of {last}", grouped(first as u64 + 1), grouped(end as u64))
        },
        rows,
        has_any: all > 0,
        before: if first > 0 { address(sort, first.saturating_sub(QUEUES_SHOWN)) } else { String::new() },
        after: if end < count { address(sort, end) } else { String::new() },
    }))
}

/// The order by this column. Only the console knows the rates.
fn order_by(console: &Console, column: &str) -> QueueOrder {
    match column {
        "messages" => QueueOrder::Messages,
        "readers" => QueueOrder::Readers,
        "in-doubt" => QueueOrder::InDoubt,
        "sent" => QueueOrder::Given(console.history.thousandths(|rates| rates.sent)),
        "received" => QueueOrder::Given(console.history.thousandths(|rates| rates.received)),
        _ => QueueOrder::Names,
    }
}

fn row(console: &Console, queue: &QueueView) -> QueueRow {
    let rates = console.history.rates(&queue.name);
    QueueRow {
        name: queue.name.to_string(),
        is_full: queue.full,
        is_temporary: queue.temporary,
        messages: grouped(queue.messages),
        scheduled: grouped(queue.scheduled),
        journaled: grouped(queue.journaled),
        oldest: queue.oldest.map_or_else(String::new, |arrived| approximate(wall_clock().since(arrived))),
        sent: rate(rates.sent),
        received: rate(rates.received),
        readers: grouped(queue.waiting_receives + u64::from(queue.exclusive_reader)),
        in_doubt: grouped(queue.in_doubt),
    }
}

/// Creates a queue with the default settings.
pub async fn create(user: ConsoleUser, fields: Fields) -> Result<Response, PageError> {
    let name = fields.queue("name")?;
    user.client.create_queue_with(name.as_str(), Settings::default()).await?;
    Ok(redirect("/queue", &[("name", name.as_str()), ("done", "created")]))
}

/// Redirects to the page that follows a form submission.
pub fn redirect(path: &str, fields: &[(&str, &str)]) -> Response {
    Redirect::to(&address(path, fields)).into_response()
}
