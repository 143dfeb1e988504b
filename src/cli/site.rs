//! `handfast site`: manages the sites of the directory, their links and their gates.

use handfast_admin::prelude::*;
use handfast_client::Handfast;
use handfast_client::directory::{DirectoryChange, MachineName, Site, SiteLink, SiteName};
use handfast_json::SiteRecord;
use handfast_protocol::limits::LINK_COST_MAX;
use serde_json::{Value, json};

use super::directory::change;
use super::machine::machine_name;
use super::output::print_list;
use super::{CommandError, Ended, Options, OutputFormat};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
A site is a set of machines with a fast network between them. Between sites, messages take the links with the lowest \
sum of costs. Only the founder of the directory changes sites.

Examples:
  handfast site create berlin
  handfast site link plant berlin --cost 3
  handfast site gate berlin hub-b
  handfast site list")]
pub enum Action {
    /// Create a site
    Create {
        /// Name of the site
        site: SiteName,
    },
    /// List all sites with their gates and links
    List,
    /// Link two sites in both directions, or change the cost of their link
    Link {
        /// Name of one site
        site: SiteName,
        /// Name of the other site
        other: SiteName,
        /// Cost of the link, from 1 to 999999; 0 removes the link
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=i64::from(LINK_COST_MAX)))]
        cost: u32,
    },
    /// Set the routers that all messages into or out of a site have to pass
    Gate {
        /// Name of the site
        site: SiteName,
        /// Routers of the site; without any, the site has no gates
        #[arg(value_parser = machine_name, value_delimiter = ',')]
        gates: Vec<MachineName>,
    },
    /// Remove a site that has no machines
    Remove {
        /// Name of the site
        site: SiteName,
    },
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = options.connect().await?;
        let (sentence, wanted) = match self {
            Action::List => return list(&handfast, options.output).await,
            Action::Create { site } => (format!("site {site} created"), DirectoryChange::CreateSite(site)),
            Action::Link { site: from, other: to, cost } => {
                let state = if cost == 0 { "not linked".to_owned() } else { format!("linked at cost {cost}") };
                (format!("sites {from} and {to} are {state}"), DirectoryChange::LinkSites(SiteLink { from, to, cost }))
            }
            Action::Gate { site: name, gates } => {
                let names = Vec::from_iter(gates.iter().map(MachineName::as_str)).join(", ");
                let sentence = format!("gates of site {name}: {}", if gates.is_empty() { "none" } else { &names });
                (sentence, DirectoryChange::SetGates(Site { name, gates }))
            }
            Action::Remove { site } => (format!("site {site} removed"), DirectoryChange::RemoveSite(site)),
        };
        change(&handfast, options.output, wanted, &sentence).await?;
        Ok(Ended::Done)
    }
}

async fn list(handfast: &Handfast, output: OutputFormat) -> Result<Ended, CommandError> {
    let (records, columns) = (SiteRecord::all(&handfast.directory().await?), ["name", "gates", "links"]);
    match output {
        OutputFormat::Json => print_list(output, &records, &columns)?,
        OutputFormat::Text => print_list(output, &Vec::from_iter(records.iter().map(row)), &columns)?,
    }
    Ok(Ended::Done)
}

fn row(site: &SiteRecord) -> Value {
    let links = Vec::from_iter(site.links.iter().map(|link| format!("{} (cost {})", link.site, link.cost)));
    json!({"name": site.name, "gates": site.gates.join(", "), "links": links.join(", ")})
}
