//! `handfast machine`: lists the machines of the directory, and changes their sites, addresses and part in routing.
//! It also lists the summaries that machines report.

use handfast_admin::prelude::*;
use handfast_client::Handfast;
use handfast_client::directory::{
    self as types, DirectoryChange, DirectoryInvalid, MachineAddress, MachineChange, MachineName, NetworkName, SiteName,
};
use handfast_json::MachineRecord;
use serde_json::{Value, json};

use super::directory::change;
use super::output::print_list;
use super::remote::url;
use super::{CommandError, Ended, Options, OutputFormat, machine_reports};

/// Stands for an empty list of routers, and for no address.
const NONE: &str = "none";

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  handfast machine list
  handfast machine set hub-b --router
  handfast machine set till-7 --in-routers hub-b --out-routers hub-b
  handfast machine address default https://shop-b.example:1801
  handfast machine move berlin")]
pub enum Action {
    /// List all machines, with this server's connections to them
    List,
    /// At the founder: change a machine's home site or its part in routing
    Set {
        /// Name of the machine
        #[arg(value_parser = machine_name)]
        name: MachineName,
        #[command(flatten)]
        changes: Changes,
    },
    /// At the founder: remove a machine and revoke its key
    Remove {
        /// Name of the machine
        #[arg(value_parser = machine_name)]
        name: MachineName,
    },
    /// Set the address at which other machines of a network reach this one
    Address {
        /// Name of the network; a new machine is in the network `default`
        network: NetworkName,
        /// URL of this server, or a list for a cluster; `none` if it only opens connections, as behind a NAT
        #[arg(value_parser = url_or_none, required_unless_present = "remove")]
        url: Option<String>,
        /// Take this machine out of the network
        #[arg(long, conflicts_with = "url")]
        remove: bool,
    },
    /// Publish that this machine is in a site for now; its home site stays the same
    Move {
        /// Name of the site
        site: SiteName,
    },
    /// List the latest summary of each machine that reports to this server; see `handfast serve --report-to`
    Reports,
    /// Remove the summary of a retired machine, and with it the alert that it is silent
    Forget {
        /// Name as `handfast machine reports` lists it, such as @till-7
        name: String,
    },
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub struct Changes {
    /// Home site of the machine
    #[arg(long)]
    site: Option<SiteName>,
    /// Let the machine store and forward the messages of others
    #[arg(long)]
    router: bool,
    /// Stop using the machine as a router
    #[arg(long, conflicts_with = "router")]
    no_router: bool,
    /// Routers through which all messages reach the machine, or none
    #[arg(long, value_name = "A,B", value_parser = routers)]
    in_routers: Option<Routers>,
    /// Routers through which all messages leave the machine, or none
    #[arg(long, value_name = "A,B", value_parser = routers)]
    out_routers: Option<Routers>,
}

#[derive(Debug, Clone)]
struct Routers(Vec<MachineName>);

pub fn machine_name(text: &str) -> Result<MachineName, DirectoryInvalid> {
    types::machine_name(text)
}

fn routers(text: &str) -> Result<Routers, DirectoryInvalid> {
    if text == NONE {
        return Ok(Routers(Vec::new()));
    }
    text.split(',').map(machine_name).collect::<Result<_, _>>().map(Routers)
}

fn url_or_none(text: &str) -> Result<String, String> {
    if text == NONE { Ok(text.to_owned()) } else { url(text) }
}

impl From<Changes> for MachineChange {
    fn from(changes: Changes) -> MachineChange {
        MachineChange {
            site: changes.site,
            router: (changes.router || changes.no_router).then_some(changes.router),
            in_routers: changes.in_routers.map(|routers| routers.0),
            out_routers: changes.out_routers.map(|routers| routers.0),
        }
    }
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let handfast = options.connect().await?;
        let (sentence, wanted) = match self {
            Action::List => return list(&handfast, options.output).await,
            Action::Reports => return machine_reports::list(&handfast, options.output).await,
            Action::Forget { name } => return machine_reports::forget(&handfast, options.output, &name).await,
            Action::Set { name, changes } => {
                (format!("machine {name} changed"), DirectoryChange::SetMachine(name, changes.into()))
            }
            Action::Remove { name } => (format!("machine {name} removed"), DirectoryChange::RemoveMachine(name)),
            Action::Address { network, url: None, .. } => {
                (format!("this machine is not in network {network}"), DirectoryChange::RemoveAddress(network))
            }
            Action::Address { network, url: Some(url), .. } => {
                let sentence = format!("address in network {network}: {url}");
                let url = Some(url).filter(|url| url != NONE);
                (sentence, DirectoryChange::SetAddress(MachineAddress { network, url }))
            }
            Action::Move { site } => (format!("this machine is in site {site}"), DirectoryChange::MoveToSite(site)),
        };
        change(&handfast, options.output, wanted, &sentence).await?;
        Ok(Ended::Done)
    }
}

async fn list(handfast: &Handfast, output: OutputFormat) -> Result<Ended, CommandError> {
    let records = Vec::from_iter(handfast.machines().await?.into_iter().map(MachineRecord::from));
    let columns = ["name", "site", "networks", "router", "connection", "addresses"];
    match output {
        OutputFormat::Json => print_list(output, &records, &columns)?,
        OutputFormat::Text => print_list(output, &Vec::from_iter(records.iter().map(row)), &columns)?,
    }
    Ok(Ended::Done)
}

fn row(machine: &MachineRecord) -> Value {
    let MachineRecord { name, site, home_site, addresses, .. } = machine;
    let networks = Vec::from_iter(addresses.iter().map(|address| address.network.as_str()));
    let urls = Vec::from_iter(addresses.iter().map(|address| address.url.as_deref().unwrap_or(NONE)));
    json!({
        "name": name,
        "site": if site == home_site { site.clone() } else { format!("{site} (home: {home_site})") },
        "networks": networks.join(" "),
        "router": machine.router,
        "connection": if machine.no_route { "no route" } else { machine.connection },
        "addresses": urls.join(" "),
    })
}
