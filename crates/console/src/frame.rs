//! The head that all pages have: the way to the other pages, with the numbers that call for a look.

use handfast_client::TransactionFilter;
use handfast_protocol::QueueName;

use super::Console;
use super::fields::Fields;
use super::trouble::Trouble;
use super::visitor::{Visitor, if_allowed};
use super::words::{counted, grouped};
use handfast_server::Role;

/// The page in the navigation that somebody is at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    Now,
    Queues,
    DeadLetters,
    InDoubt,
}

/// Transactions in doubt that the head counts. Above it says "99+".
const COUNTED_MAX: u32 = 100;

#[derive(Debug)]
pub struct PageLink {
    pub link: &'static str,
    pub name: &'static str,
    /// The number of things there that call for a look; empty without any, and if the visitor may not know.
    pub count: String,
    pub is_here: bool,
}

#[derive(Debug)]
pub struct Frame {
    pub title: String,
    pub pages: Vec<PageLink>,
    pub server: String,
    /// `None`: no sign-in was needed.
    pub user: Option<String>,
    /// The result of the form that led here.
    pub notice: String,
}

impl Frame {
    pub async fn new(
        console: &Console,
        visitor: &Visitor,
        fields: &Fields,
        at: At,
        title: impl Into<String>,
    ) -> Result<Frame, Trouble> {
        let (client, resources) = (&visitor.client, &console.sessions.resources);
        let has_queues = console.role == Role::QueueManager;
        let dead_letters = match has_queues {
            true => if_allowed(client.queue(QueueName::dead_letter().as_str()).await)?,
            false => None,
        };
        let filter = TransactionFilter { in_doubt: true, after: None, limit: COUNTED_MAX };
        let own = if_allowed(client.transactions(filter).await)?.map_or(0, |found| found.len());
        let foreign = if_allowed(client.foreign_transactions(None, COUNTED_MAX).await)?.map_or(0, |found| found.len());
        let dead_letters = dead_letters.map_or(0, |queue| queue.messages);
        let dead_letters = if dead_letters > 0 { grouped(dead_letters) } else { String::new() };
        let in_doubt = match own + foreign {
            0 => String::new(),
            many if many >= COUNTED_MAX as usize => format!("{}+", COUNTED_MAX - 1),
            few => few.to_string(),
        };
        let page = |of: At, link, name, count| PageLink { link, name, count, is_here: of == at };
        let mut pages = vec![page(At::Now, "/", "Now", String::new())];
        if has_queues {
            pages.push(page(At::Queues, "/queues", "Queues", String::new()));
            pages.push(page(At::DeadLetters, "/dead-letters", "Dead letters", dead_letters));
        }
        pages.push(page(At::InDoubt, "/in-doubt", "In doubt", in_doubt));
        let entrance = &resources.accounts.entrance;
        Ok(Frame {
            title: title.into(),
            pages,
            server: resources.identity.address.to_string(),
            user: entrance.has_users().then(|| entrance.name_of(visitor.user).to_string()),
            notice: notice(fields),
        })
    }
}

/// The result of a form. The page that follows it has these fields in its address, and nobody else's words.
fn notice(fields: &Fields) -> String {
    let number = fields.number("number");
    let held = match fields.number("held") {
        0 => String::new(),
        held => format!(" {} stayed, because a transaction holds them or they have just come.", grouped(held)),
    };
    match fields.text("done") {
        "created" => "The queue is there.".to_owned(),
        "sent" => "The message is sent.".to_owned(),
        "copied" => "A copy is sent. The message itself stays where it is.".to_owned(),
        "purged" => format!("{} destroyed.", counted(number, "message is", "messages are")),
        "returned" => format!("{} back in the queue.{held}", counted(number, "message is", "messages are")),
        "dropped" => format!("{} destroyed.{held}", counted(number, "dead letter is", "dead letters are")),
        "ended" => "The transaction is decided.".to_owned(),
        "untold" => {
            "The transaction is decided. A database has not heard it yet, and the server goes on telling it.".to_owned()
        }
        "forgotten" => "The notice is removed.".to_owned(),
        "adopted" => "The server uses the database again, and asks it now.".to_owned(),
        "silent" => "There is still no answer. Start the database first, or repair the connection to it.".to_owned(),
        _ => String::new(),
    }
}
