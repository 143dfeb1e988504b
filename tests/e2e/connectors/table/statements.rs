//! Procedures, and the parameters for the parts of a message. PostgreSQL and MariaDB get these checks in `migrations`,
//! which saves starting them again.

use std::process::Command;

use handfast_client::Message;

use super::{Kind, Shop};
use crate::connectors::support::{dead_letters, drain, send_all, trigger};
use crate::harness::Run;

impl Shop {
    /// A trigger that runs this statement for each order.
    pub(super) fn booking(&self, statement: &str) -> Command {
        let text = format!("queue = 'orders'\n[database]\nresource = 'shop'\nstatements = [{statement:?}]");
        trigger(&self.server, "book.toml", &text)
    }

    pub(super) fn send(&self, bodies: impl IntoIterator<Item = String>) {
        send_all(&self.server, "orders", bodies.into_iter().map(Message::text));
    }

    /// The procedure `book` creates a temporary table, and inserts its session into `calls`.
    pub(super) fn assert_calls_share_a_clean_session(&self) {
        self.send((0..10).map(|id| format!(r#"{{"id": {id}}}"#)));
        drain(self.booking("call book(:id)"));
        assert_eq!(self.column("select count(*) from calls group by who"), ["10"]);
        self.sql("drop table calls");
        self.send([r#"{"id": 1}"#.to_owned()]);
        assert!(Run::of(&mut self.booking("call book(:id)")).refused(1).contains("refuses this statement"));
        assert_eq!(self.received().len(), 1);
    }

    /// Takes the types for JSON and bytes, and the expressions for the member `a` of `doc` and for `raw` in
    /// hexadecimal.
    pub(super) fn assert_parts_are_stored(&self, json: &str, bytes: &str, member: &str, hex: &str) {
        self.sql(&format!(
            "create table hook (doc {json}, body text, raw {bytes}, id text, label text,
             heads text, one text, absent text)"
        ));
        let body = "{\"a\": \"\\\\\"}\n";
        let message = Message::text(body).label("it's").header("x-kind", "paid");
        send_all(&self.server, "orders", [message, Message::bytes(vec![0xff])]);
        let peeked = self.server.run_line("peek orders --output json").json();
        let parts = r#":@body, :@body, :@bytes, :@id, :@label, :@headers, :@headers."x-kind", :@headers.other"#;
        drain(self.booking(&format!("insert into hook values ({parts})")));
        for (column, expected) in [
            (member, "\\"),
            ("body", body),
            (hex, "7b2261223a20225c5c227d0a"),
            ("id", peeked[0]["id"].as_str().unwrap()),
            ("label", "it's"),
            ("heads", r#"{"x-kind":"paid"}"#),
            ("coalesce(absent, one)", "paid"),
        ] {
            assert_eq!(self.column(&format!("select {column} from hook")), [expected]);
        }
        assert!(dead_letters(&self.server).pop().unwrap().1.contains(":@bytes takes any body"));
    }
}

#[test]
fn a_statement_stores_the_parts_of_a_message() {
    Shop::start(Kind::Sqlite, &[]).assert_parts_are_stored("json", "blob", "doc ->> 'a'", "lower(hex(raw))");
}
