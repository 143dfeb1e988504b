//! `handfast status`: which server this is, and its use of memory and disk with the limits.

use std::time::Duration;

use handfast_client::{GaugeView, Overview, RequestError, Stall, Usage};
use handfast_json::StatusRecord;
use handfast_protocol::show_byte_count;
use serde::Serialize;

use super::output::{OutputFormat, print_list, print_one, print_pairs, print_report};
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The figures in the table are exported at /metrics as handfast_NAME and handfast_NAME_limit.

Examples:
  handfast status
  handfast --output json status
  handfast --server http://127.0.0.1:1802 status")]
pub struct Args {}

/// A gauge formatted for the text table.
#[derive(Serialize)]
struct Row {
    figure: String,
    now: String,
    limit: Option<String>,
    what: String,
}

impl Args {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = options.connect().await?;
        let overview = handfast.overview().await?;
        let stalls = match handfast.stalls().await {
            // A standalone coordinator and an older server refuse the request.
            Err(RequestError::Refused(_)) => Vec::new(),
            stalls => stalls?,
        };
        match options.output {
            OutputFormat::Text => {
                print_pairs(&[summary(&overview), stalls.iter().map(problem).collect()].concat())?;
                print_report(OutputFormat::Text, &(), "")?;
                let rows: Vec<Row> = overview.gauges.into_iter().map(Row::from).collect();
                print_list(OutputFormat::Text, &rows, &["figure", "now", "limit", "what"])?;
            }
            OutputFormat::Json => print_one(OutputFormat::Json, &StatusRecord::new(overview, stalls))?,
        }
        Ok(Ended::Done)
    }
}

fn summary(overview: &Overview) -> Vec<(&'static str, String)> {
    let of = |Usage { used, limit }: Usage, shown: fn(u64) -> String| match limit {
        Some(limit) => format!("{} of {}", shown(used), shown(limit)),
        None => shown(used),
    };
    let uptime = format!("{}, since {}", uptime_text(overview.uptime), overview.started_at);
    let identity = [("name", overview.name.clone()), ("version", overview.version.clone()), ("uptime", uptime)];
    let usage = [
        ("disk", of(overview.disk, show_byte_count)),
        ("memory", of(overview.memory, show_byte_count)),
        ("connections", of(overview.connections, |count| count.to_string())),
    ];
    let problem = overview.clock_problem.clone().map(|problem| ("problem", problem));
    // An older server does not say who it is.
    identity.into_iter().filter(|_| !overview.version.is_empty()).chain(usage).chain(problem).collect()
}

fn problem(Stall { queue, error, messages, .. }: &Stall) -> (&'static str, String) {
    let Some((first, _)) = messages.first() else {
        let remedy = format!("to stop that, run: handfast queue pause {queue}");
        return ("problem", format!("messages of queue {queue} keep failing: {error:?}; {remedy}"));
    };
    let remedy = format!("if the message is at fault, run: handfast trigger reject {queue}");
    ("problem", format!("queue {queue} is stalled at message {first}: {error:?}; {remedy}"))
}

/// Formats the two largest units, as in `3d 4h`.
fn uptime_text(uptime: Duration) -> String {
    match uptime.as_secs() {
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ 60..3_600 => format!("{}m {}s", seconds / 60, seconds % 60),
        seconds @ 3_600..86_400 => format!("{}h {}m", seconds / 3_600, seconds % 3_600 / 60),
        seconds => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

impl From<GaugeView> for Row {
    fn from(GaugeView { name, what, value, limit }: GaugeView) -> Row {
        let (figure, shown): (String, fn(u64) -> String) = match name.strip_suffix("_bytes") {
            Some(figure) => (figure.replace('_', " "), show_byte_count),
            None => (name.replace('_', " "), |count| count.to_string()),
        };
        Row { figure, now: shown(value), limit: limit.map(shown), what }
    }
}
