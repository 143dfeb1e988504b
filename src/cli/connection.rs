//! `handfast connection` and `handfast queue held`: who is connected, and who holds which message.

use std::time::Duration;

use handfast_admin::ConnectionFilter;
use handfast_admin::prelude::*;
use handfast_client::Handfast;
use handfast_json::{ConnectionClosed, ConnectionRecord, HeldMessageRecord};
use handfast_protocol::{QueueName, parse_duration};

use super::output::{print_done, print_list, print_one};
use super::queue::queue_to_read;
use super::{CommandError, Ended, Options, OutputFormat};

/// The largest page that a server returns.
const PAGE: u32 = 1_000;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Open HTTP transactions and running HTTP requests count as connections.

Examples:
  handfast connection list
  handfast connection list --queue orders
  handfast connection list --held-for 30s
  handfast connection show 4-1027
  handfast connection close 4-1027")]
pub enum Action {
    /// List the connections of other clients, oldest first
    List {
        /// Only list the connections of this user
        #[arg(long, value_name = "NAME")]
        user: Option<String>,
        /// Only list the consumers of this queue, which wait on it, hold its messages or read it exclusively
        #[arg(long, value_name = "QUEUE", value_parser = queue_to_read)]
        queue: Option<QueueName>,
        /// Only list connections that have held a message for at least this long, such as 30s
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        held_for: Option<Duration>,
    },
    /// Show a connection with its queues and open transactions
    Show {
        /// ID of the connection
        id: String,
    },
    /// Close a connection and roll back its open transactions
    ///
    /// Their messages can be received again at once, and no attempt is counted. A prepared transaction is left to its
    /// coordinator. The client may connect again; to keep it out, remove its key.
    Close {
        /// ID of the connection
        id: String,
    },
}

impl Action {
    pub async fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let (handfast, output) = (options.connect().await?, options.output);
        match self {
            Action::List { user, queue, held_for } => {
                let filter = user.as_deref().into_iter().fold(ConnectionFilter::new(), ConnectionFilter::user);
                let filter = queue.iter().map(QueueName::as_str).fold(filter, ConnectionFilter::queue);
                list(&handfast, output, held_for.into_iter().fold(filter, ConnectionFilter::held_for)).await?;
            }
            Action::Show { id } => print_one(output, &ConnectionRecord::from(handfast.connection(&id).await?))?,
            Action::Close { id } => {
                handfast.close_connection(&id).await?;
                let closed = ConnectionClosed { connection: &id, closed: true };
                print_done(output, &closed, &format!("connection {id} closed"))?;
            }
        }
        Ok(Ended::Done)
    }
}

async fn list(handfast: &Handfast, output: OutputFormat, filter: ConnectionFilter) -> Result<(), CommandError> {
    let (mut views, mut filter) = (Vec::new(), filter.limit(PAGE));
    loop {
        let page = handfast.connections(filter.clone()).await?;
        views.extend(page.connections.into_iter().filter(|view| !view.is_current));
        let Some(next) = page.next else { break };
        filter = filter.after(&next);
    }
    let mut columns = vec!["id", "user", "address"];
    columns.extend(views.iter().any(|view| view.via.is_some()).then_some("via"));
    columns.extend(["connected_at", "waiting_receives", "open_transactions", "held_messages", "held_since", "client"]);
    let records: Vec<ConnectionRecord> = views.into_iter().map(ConnectionRecord::from).collect();
    Ok(print_list(output, &records, &columns)?)
}

pub async fn list_held(handfast: &Handfast, output: OutputFormat, queue: &QueueName) -> Result<(), CommandError> {
    let (mut records, mut from) = (Vec::new(), None);
    loop {
        let page = handfast.held_messages(queue.as_str(), from, PAGE).await?;
        records.extend(page.messages.into_iter().map(HeldMessageRecord::from));
        from = page.next;
        if from.is_none() {
            break;
        }
    }
    let columns = ["place", "label", "state", "since", "user", "connection", "address", "client", "transaction"];
    Ok(print_list(output, &records, &columns)?)
}
