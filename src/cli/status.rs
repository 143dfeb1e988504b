//! `handfast status`: the server's use of memory and disk, with the limits.

use handfast_client::GaugeView;
use handfast_json::StatusRecord;
use handfast_protocol::show_byte_count;
use serde::Serialize;

use super::output::{OutputFormat, print_list, print_one};
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The same values are exported at /metrics as handfast_NAME and handfast_NAME_limit.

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
        let gauges = handfast.status().await?;
        match options.output {
            OutputFormat::Text => {
                let rows: Vec<Row> = gauges.into_iter().map(Row::from).collect();
                print_list(OutputFormat::Text, &rows, &["figure", "now", "limit", "what"])?;
            }
            OutputFormat::Json => {
                let manager_id = handfast.server().await?.manager_id;
                print_one(OutputFormat::Json, &StatusRecord::new(manager_id, gauges))?;
            }
        }
        Ok(Ended::Done)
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
