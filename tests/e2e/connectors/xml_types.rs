//! XML has no types, so a value takes the one that its statement expects or its trigger file declares.

use handfast_client::Message;

use super::support::{dead_letters, drain, send_all, trigger};
use super::table::{Kind, Shop};

/// Returns the rows that the statements have put into the table `found`. `keys` follow them in the file.
fn book(shop: &Shop, keys: &str, statements: &[String], contents: &[&str]) -> Vec<String> {
    shop.sql("delete from found");
    send_all(&shop.server, "orders", contents.iter().map(|content| Message::text(format!("<Order>{content}</Order>"))));
    let file =
        format!("queue = 'orders'\n[database]\nresource = 'shop'\nformat = 'xml'\nstatements = {statements:?}\n{keys}");
    drain(trigger(&shop.server, "xml.toml", &file));
    shop.column("select code from found")
}

fn insert(rows: &str) -> String {
    format!("insert into found {rows}")
}

/// `texts` are expressions that return `:code`, `lines` selects the code of each line, and `hex` shows `content`.
fn assert_types(kind: Kind, texts: &[&str], lines: &str, (bytes, hex): (&str, &str)) -> Shop {
    let shop = Shop::start(kind, &[]);
    shop.server.run(&["queue", "set", "orders", "--max-attempts", "1"]).done();
    shop.sql(&format!("create table found (code text); create table scan (content {bytes}, pages int)"));
    let shared =
        [":code", "coalesce(:code, :other)", "trim(:code)", "concat('', :code)", "case when 1 = 1 then :code end"];
    let statements: Vec<_> = shared.iter().chain(texts).map(|text| insert(&format!("select {text}"))).collect();
    let codes = ["12E3", "1.10", "1E+21", "-0", "123456789012345678901234"];
    let contents = codes.map(|code| format!("<Code>{code}</Code><Other>5</Other>"));
    let found = book(&shop, "", &statements, &contents.each_ref().map(String::as_str));
    assert_eq!(found, codes.map(|code| vec![code; statements.len()]).concat(), "{:?}", dead_letters(&shop.server));
    let numbers = insert("select 'yes' where :a * 2 = 24000 and :a > :b and :a = 12000 and :b < 10");
    assert_eq!(book(&shop, "", &[numbers], &["<a>12E3</a><b>9.5</b>"]), ["yes"]);

    let orders = [0, 1, 2].map(|count| format!("<Lines>{}</Lines>", "<Line><Code>1.10</Code></Line>".repeat(count)));
    let found = book(&shop, "texts = ['lines.line.code']", &[insert(lines)], &orders.each_ref().map(String::as_str));
    assert_eq!((found, dead_letters(&shop.server)), (vec!["1.10".to_owned(); 3], Vec::new()));

    let scan = [
        "delete from scan".into(),
        "insert into scan values (:a, :b)".into(),
        insert(&format!("select {hex} from scan")),
    ];
    assert_eq!(book(&shop, "", &scan, &["<a>AP8=</a><b>1</b>"]), [""; 0]);
    assert_eq!(book(&shop, "texts = ['a']", &scan, &["<a>AP8=</a><b>1E3</b>"]), ["4150383d"]);
    let contents = ["<a>\r\n AP\r\n 8=</a><b>1</b>", "<a>1234</a><b>1</b>", "<a>?</a><b>1</b>"];
    assert_eq!(book(&shop, "base64 = ['a']", &scan, &contents), ["00ff", "d76df8"]);
    let dead = dead_letters(&shop.server);
    assert!(dead[0].1.contains("encoding is unknown") && dead[1].1.contains("not valid base64"), "{dead:?}");
    shop
}

#[test]
fn sqlite_gets_texts_lists_and_bytes() {
    let lines = "select value ->> 'Code' from json_each(:lines.line)";
    let shop =
        assert_types(Kind::Sqlite, &["cast(:code as text)", "'' || :code"], lines, ("blob", "lower(hex(content))"));
    let keys = "lists = ['a.b']\n[[rule]]\nwhen = [':test=yes']";
    let contents = ["<a><b>1</b></a>", "<a><b>2</b></a><test>yes</test>"];
    assert_eq!(book(&shop, keys, &[insert("values (:a)")], &contents), [r#"{"b":[1]}"#]);
}

#[test]
fn postgres_gets_texts_lists_and_bytes() {
    let lines = "select line ->> 'Code' from jsonb_array_elements(:lines.line::jsonb) line";
    let shop =
        assert_types(Kind::Postgres, &[":code::text", "'' || :code"], lines, ("bytea", "encode(content, 'hex')"));
    let tags = ["<a>x, y</a>", "<a>7</a>", "<a>12E3</a><a>z</a>"];
    assert_eq!(book(&shop, "", &[insert("select unnest(:a::text[])")], &tags), ["x, y", "7", "12E3", "z"]);
    let ids = [insert("select unnest(:a::int[])"), insert("select 'any' where 7 = any(:a)")];
    assert_eq!(book(&shop, "", &ids, &["<a>7</a>"]), ["7", "any"]);
}

#[test]
fn mariadb_gets_texts_lists_and_bytes() {
    let lines = "select code from json_table(:lines, '$.Line[*]' columns (code text path '$.Code')) line";
    assert_types(Kind::Mariadb, &["cast(:code as char)"], lines, ("blob", "lower(hex(content))"));
}
