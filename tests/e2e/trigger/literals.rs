//! In a SQL expression, a value from the message gives the same result as the equivalent literal.

use fastrand::Rng;
use serde_json::json;

use crate::harness::Server;
use crate::trigger::{dead_letters, postgres, run, sqlite};

const SCHEMA: &str = "create table result (expression text, typed text, given text)";

/// Names of the message's values stand in braces.
const EXPRESSIONS: [&str; 22] = [
    "{a} <= {b}",
    "{a} = {c}",
    "{c} > 100",
    "{c} > {d}",
    "{c} * 3",
    "{c} * {a}",
    "{c} - {d}",
    "-{a}",
    "{a} / 4",
    "{b} % 7",
    "coalesce({c}, 0)",
    "coalesce({n}, {a})",
    "{n} is null",
    "abs({d} - 1000)",
    "{t} = {u}",
    "{t} < {u}",
    "{t} || {u}",
    "length({t})",
    "upper({u})",
    "case when {c} > {d} then {a} else 0 end",
    "{a} in (1, 2, {b})",
    "{a} between {b} and 1000",
];

/// Each value with its name, as JSON and as a literal.
fn values(rng: &mut Rng) -> Vec<(&'static str, String, String)> {
    let number = |name, text: String| (name, text.clone(), text);
    let texts = ["it's", "10", "9", "Zoë", "", "a:b", "NULL"];
    let mut text = |name| {
        let text = texts[rng.usize(..texts.len())];
        (name, json!(text).to_string(), format!("'{}'", text.replace('\'', "''")))
    };
    let mut values = vec![text("t"), text("u"), number("n", "null".to_owned())];
    values.push(number("a", rng.i32(-50..2_000).to_string()));
    values.push(number("b", rng.i64(1..9_000_000_000).to_string()));
    for name in ["c", "d"] {
        values.push(number(name, format!("{}.{:02}", rng.u32(0..300), rng.u32(0..100))));
    }
    values
}

/// All expressions over one message, first with literals and then with its values.
fn compare(server: &Server, rng: &mut Rng) {
    let values = values(rng);
    let written = |expression: &str, write: &dyn Fn(&str, &str) -> String| {
        let replace = |text: String, (name, _, literal): &(&str, String, String)| {
            text.replace(&format!("{{{name}}}"), &write(name, literal))
        };
        values.iter().fold(expression.to_owned(), replace)
    };
    let statement = |expression: &&str| {
        let typed = written(expression, &|_, literal| format!("({literal})"));
        let given = written(expression, &|name, _| format!(":{name}"));
        let shown = typed.replace('\'', "''");
        format!("insert into result select '{shown}', cast(({typed}) as text), cast(({given}) as text)")
    };
    let statements: Vec<String> = EXPRESSIONS.iter().map(statement).collect();
    let members: Vec<String> = values.iter().map(|(name, json, _)| format!("\"{name}\":{json}")).collect();
    server.run(&["send", "orders", &format!("{{{}}}", members.join(","))]).ok();
    run(server, &statements.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(dead_letters(server), Vec::<[String; 4]>::new());
}

const MESSAGES: usize = 8;

#[test]
fn postgres_gives_the_same_result() {
    let (server, database) = postgres::with_ledger(&[], SCHEMA);
    let mut rng = Rng::with_seed(7);
    (0..MESSAGES).for_each(|_| compare(&server, &mut rng));
    let differing = "select * from result where typed is distinct from given";
    assert_eq!(database.psql(differing).unwrap(), "");
    assert_eq!(database.psql("select count(*) from result").unwrap(), (MESSAGES * EXPRESSIONS.len()).to_string());
}

#[test]
fn sqlite_gives_the_same_result() {
    let (server, ledger) = sqlite::with_ledger("1", SCHEMA);
    let mut rng = Rng::with_seed(7);
    (0..MESSAGES).for_each(|_| compare(&server, &mut rng));
    let differing = "select coalesce(group_concat(expression || ': ' || typed || ', ' || given, '; '), '') from result \
                     where typed is not given";
    let of = |sql: &str| ledger.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
    assert_eq!(of(differing), "");
    assert_eq!(of("select cast(count(*) as text) from result"), (MESSAGES * EXPRESSIONS.len()).to_string());
}
