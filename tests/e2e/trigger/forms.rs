//! Orders produce the same rows whichever file format they were saved in.

use crate::harness::Server;
use crate::trigger::{postgres, run, sqlite, summary};

const SCHEMA: &str = "create table booking (id integer, customer text, amount numeric(9,2))";
const ROWS: &str = "select id, customer, cast(amount as text) from booking order by id";
const INSERT: &str = "insert into booking values (:id, :customer, :amount)";

/// Each with the flags that its refusal proposes, where there is one.
fn forms() -> Vec<(&'static [&'static str], Vec<u8>)> {
    let office = "Orders\r\n\r\nID;Customer;Amount;\r\n1,0;\"Zoë; Å\";9,90;\r\n2;Ada;1.200,50;\r\n;;;\r\n";
    let office = format!("\u{feff}{office}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let lines = r#"{"id": 1, "customer": "Zoë; Å", "amount": 9.90}|{"Id":2.0,"customer":"Ada","amount":1200.5}"#;
    let marked = format!("\u{feff}{}", lines.replace('|', "\r\n\r\n"));
    let array =
        r#"[{"id": 1, "customer": "Zo\u00eb; Å", "amount": 9.90}, {"id": 2, "customer": "Ada", "amount": 1200.50}]"#;
    let on_many_lines = array[1..array.len() - 1].replace("}, {", "\n}\n{").replace(", ", ",\n  ");
    let texts: [(&[&str], &str); 5] = [
        (&["--csv"], "id,customer,amount\n1,Zoë; Å,9.90\n2,Ada,1200.50\n"),
        (&["--csv"], "sep=\t\r\n\"AMOUNT\"\t\"ID\"\t\"CUSTOMER\"\r\n9.9\t1.0\tZoë; Å\r\n1.2005e3\t2E0\tAda"),
        (&["--lines", "--json"], &marked),
        (&["--lines", "--json"], array),
        (&["--lines", "--json"], &on_many_lines),
    ];
    let texts = texts.into_iter().map(|(flags, text)| (flags, text.as_bytes().to_vec()));
    texts.chain([(&["--csv", "--skip", "2", "--decimal-comma"][..], office)]).collect()
}

fn book(server: &Server, form: &(&[&str], Vec<u8>)) {
    let (flags, file) = form;
    server.run_with(&[&["send", "orders"], *flags].concat(), file).done();
    assert_eq!(run(server, &[INSERT]), summary(2, 0, 0), "{}", String::from_utf8_lossy(file));
}

#[test]
fn a_file_gives_the_same_rows_in_each_form() {
    let (server, database) = postgres::with_ledger(&[], SCHEMA);
    for form in forms() {
        book(&server, &form);
        assert_eq!(database.psql(ROWS).unwrap(), "1|Zoë; Å|9.90\n2|Ada|1200.50", "{form:?}");
        database.psql("delete from booking").unwrap();
    }
    let (server, ledger) = sqlite::with_ledger("5", SCHEMA);
    for form in forms() {
        book(&server, &form);
        assert_eq!(
            sqlite::rows(&ledger, ROWS),
            [["Integer(1)", "Zoë; Å", "9.9"], ["Integer(2)", "Ada", "1200.5"]],
            "{form:?}"
        );
        ledger.execute("delete from booking", []).unwrap();
    }
}
