//! A column's type determines how a value is compared with it, and no value in a message can stop a trigger (P22).

use handfast_temp_mariadb::MariadbServer;

use crate::harness::Server;
use crate::trigger::{dead_letters, postgres, run, sqlite, with_queues};

const STOCK: &str = "\
    create table stock (id bigint primary key, article varchar(30), pieces int); create table found (form int, id bigint);
    insert into stock values (0, '0815', 1), (7, '815', 1), (8, 'K-2', 1), (9, '12.50', 1), (10, '12.5', 1),
        (9007199254740992, '12345678901234567891', 1), (9007199254740993, '12345678901234567890', 1)";

const KEYS: &str = r#"{"article": 815, "articles": [815, 12.50], "price": 12.50, "long": 12345678901234567890, "id": "7",
    "large": "9007199254740993", "half": 7.5, "nine": 9, "ten": 10, "note": null}"#;

/// Conditions, and the ids of the rows that they find.
const CONDITIONS: [(&str, &str); 16] = [
    ("article = :article", "7"),
    (":article = s.article", "7"),
    ("article <> :article and id < 9", "0 8"),
    ("article >= :article", "7 8"),
    ("article between :article and :article", "7"),
    ("article in (:articles)", "7 9"),
    ("article in (:nine, :article, :price)", "7 9"),
    ("article like :price", "9"),
    ("article = :price", "9"),
    ("article = :long", "9007199254740993"),
    ("(article, id) = (:article, :id)", "7"),
    ("id = :large", "9007199254740993"),
    ("id < :half", "0 7"),
    ("id in (select a.id from stock a join stock b on a.id = b.id and b.article = :article)", "7"),
    ("exists (select 1 from (select article as code, id from stock) d where code = :price and d.id = s.id)", "9"),
    ("article = :article and :nine < :ten and :note is null", "7"),
];

/// `query` gives the one column of a query's rows, a line each.
fn assert_the_column_decides(server: &Server, query: impl Fn(&str) -> String) {
    let finds = CONDITIONS.iter().enumerate();
    let mut statements: Vec<String> = finds
        .map(|(form, (condition, _))| format!("insert into found select {form}, id from stock s where {condition}"))
        .collect();
    statements.push("update stock set pieces = pieces + :ten where article = :article".to_owned());
    statements.push("delete from stock where :price = article".to_owned());
    server.run(&["send", "orders", KEYS]).ok();
    run(server, &statements.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(dead_letters(server), Vec::<[String; 4]>::new());
    let ids = |rows: &str| query(&format!("select cast(id as char(20)) as shown from {rows} order by id"));
    let ids = |rows: &str| ids(rows).split_whitespace().collect::<Vec<_>>().join(" ");
    for (form, (condition, expected)) in CONDITIONS.iter().enumerate() {
        assert_eq!(ids(&format!("found where form = {form}")), *expected, "{condition}");
    }
    assert_eq!([ids("stock where pieces = 11"), ids("stock where id < 99")], ["7", "0 7 8 10"]);
}

pub fn with_mariadb(schema: &str) -> (Server, MariadbServer) {
    let (server, database) = (with_queues("1"), MariadbServer::start(&[]).unwrap());
    database.sql(schema).unwrap();
    server.run(&["resource", "add", "ledger", "--database", &database.url()]).done();
    (server, database)
}

#[test]
fn the_type_of_a_column_decides_a_comparison_at_mariadb() {
    let (server, database) = with_mariadb(STOCK);
    assert_the_column_decides(&server, |sql| database.sql(sql).unwrap());
}

#[test]
fn the_type_of_a_column_decides_a_comparison_at_postgres() {
    let (server, database) = postgres::with_ledger(&[], STOCK);
    assert_the_column_decides(&server, |sql| database.psql(sql).unwrap());
}

#[test]
fn a_real_column_of_postgres_finds_the_number_that_was_inserted() {
    let (server, database) = postgres::with_ledger(&[], "create table size (width real)");
    server.run(&["send", "orders", r#"{"width": 1.1}"#]).ok();
    run(&server, &["insert into size values (:width)", "update size set width = 2 where width = :width"]);
    assert_eq!(database.psql("table size").unwrap(), "2");
}

#[test]
fn the_type_of_a_column_decides_a_comparison_at_sqlite() {
    let (server, ledger) = sqlite::with_ledger("1", STOCK);
    assert_the_column_decides(&server, |sql| sqlite::rows(&ledger, sql).concat().join("\n"));
}

const LINES: &str = "create table line (id int, total numeric(20, 2), code varchar(9))";

/// Runs the statement for each pair of odd values, and then for an ordinary message.
fn assert_no_values_stop(server: &Server, statements: &[&str], odd: &[&str]) {
    let pairs = odd.iter().flat_map(|a| odd.iter().map(move |b| format!("{{\"id\": 1, \"a\": {a}, \"b\": {b}}}\n")));
    let lines: String = pairs.chain(["{\"id\": 2, \"a\": 3, \"b\": 2}\n".to_owned()]).collect();
    server.run(&["queue", "set", "orders", "--max-attempts", "1"]).ok();
    for statement in statements {
        server.run_with(&["send", "orders", "--lines"], lines.as_bytes()).ok();
        let summary = run(server, &[statement]);
        let handled = summary["committed"].as_u64().unwrap() + summary["dead_lettered"].as_u64().unwrap();
        assert_eq!(usize::try_from(handled).unwrap(), lines.lines().count(), "{statement}");
        assert!(server.bodies("shipments").last().unwrap().contains("\"id\": 2"), "{statement}");
        server.run(&["queue", "purge", "shipments", "--discard"]).ok();
    }
}

const ODD: [&str; 6] = ["null", "true", "1e999", "\"2\"", "\"x\\u0000\"", "[1, [{}]]"];

const PRODUCT: &str = "insert into line (id, total) values (:id, :a * :b)";
const SEARCH: &str = "delete from line where id in (:a) and id < 0 and (:b is null or code = :b)";

#[test]
fn p22_no_values_stop_a_trigger_at_postgres() {
    let schema = format!("{LINES}; create procedure book(pieces int) language sql as 'select 1'");
    let (server, database) = postgres::with_ledger(&[], &schema);
    assert_no_values_stop(&server, &[PRODUCT, SEARCH, "select repeat('x', -:a % :b), to_jsonb(:a), :a || :b"], &ODD);
    let distant = "with m as (select :a a, :id b, :id c, :b d, :id e, :id f) select a * d from m";
    assert_no_values_stop(&server, &[distant], &["null", "[]"]);
    let totals = "select count(*) filter (where total is null) > 0, count(*) filter (where total = 4) from line";
    assert_eq!(database.psql(totals).unwrap(), "t|1", "nulls give null, and texts that are numbers give a number");
    let refused_late =
        ["call book(width_bucket(1.0, 0, 9, :a))", "select width_bucket(1.0, 0, 9, :a), setseed(:b - 2.0)"];
    assert_no_values_stop(&server, &refused_late, &["0", "9"]);
    assert_no_values_stop(&server, &["call book(length(encode('x', replace(:a::text, '3', 'hex'))))"], &["9"]);
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    assert_no_values_stop(&server, &[SEARCH], &[&deep]);
}

#[test]
fn p22_no_values_stop_a_trigger_at_mariadb() {
    let (server, _database) = with_mariadb(LINES);
    assert_no_values_stop(&server, &[PRODUCT, SEARCH, "select coalesce(:a, 0) from line limit :b"], &ODD);
    let long = format!("[{}0]", "0.5,".repeat(70_000));
    assert_no_values_stop(&server, &[SEARCH], &[&long]);
}

#[test]
fn p22_no_values_stop_a_trigger_at_sqlite() {
    let (server, _ledger) = sqlite::with_ledger("1", LINES);
    assert_no_values_stop(&server, &[PRODUCT, SEARCH, "select coalesce(:a, 0) from line limit :b"], &ODD);
}
