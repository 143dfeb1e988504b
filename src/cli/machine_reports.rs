//! `handfast machine reports` and `handfast machine forget`: the summaries that machines report to this server.

use handfast_alerts::reports::latest;
use handfast_client::Handfast;
use handfast_json::{MachineForgotten, MachineReport};
use serde_json::{Value, json};

use super::output::{print_done, print_list};
use super::{CommandError, Ended, OutputFormat};

pub async fn list(handfast: &Handfast, output: OutputFormat) -> Result<Ended, CommandError> {
    let records = latest::list(handfast).await?;
    let columns = ["machine", "silent", "age_seconds", "alerts", "backlog", "dead_letters", "in_doubt"];
    match output {
        OutputFormat::Json => print_list(output, &records, &columns)?,
        OutputFormat::Text => print_list(output, &Vec::from_iter(records.iter().map(report_row)), &columns)?,
    }
    Ok(Ended::Done)
}

fn report_row(MachineReport { machine, age_seconds, silent, summary }: &MachineReport) -> Value {
    json!({
        "machine": machine,
        "silent": silent,
        "age_seconds": age_seconds,
        "alerts": summary.alerts.len(),
        "backlog": summary.backlog(),
        "dead_letters": summary.dead_letters,
        "in_doubt": summary.in_doubt,
    })
}

pub async fn forget(handfast: &Handfast, output: OutputFormat, name: &str) -> Result<Ended, CommandError> {
    latest::forget(handfast, name).await?;
    print_done(output, &MachineForgotten { machine: name }, &format!("machine {name} forgotten"))?;
    Ok(Ended::Done)
}
