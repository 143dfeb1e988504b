//! Tests of column lookup for parameters in typical statements.

use proptest::prelude::*;

use super::{ColumnSource, ColumnUse};
use crate::sql::{Dialect, Statement};

/// The column of the parameter `:v`, with a sign for its use.
fn found(text: &str) -> String {
    let statement = Statement::parse(Dialect::Mysql, text).unwrap();
    let place = statement.places.iter().find(|place| statement.parameters[place.parameter].path == ["v"]).unwrap();
    let Some((used, source)) = &place.context.column else { return String::new() };
    let sign = match used {
        ColumnUse::Stored => '>',
        ColumnUse::Compared => '=',
        ColumnUse::Indirect => '~',
    };
    match source {
        ColumnSource::Query(query) => format!("{sign} {query}"),
        ColumnSource::Named { table, column } => format!("{sign} {table} {column}"),
        ColumnSource::Numbered { table, position } | ColumnSource::Argument { procedure: table, position, .. } => {
            format!("{sign} {table} {position}")
        }
    }
}

#[test]
fn each_form_of_a_comparison_leads_to_its_column() {
    let conditions = "a = :v; :v = a; a <> :v; a != :v; a<=:v; :v >= a; a <=> :v; not a < :v and b; (a) = (:v); a in (:v); \
        a not in (1, :v); :v in (a, b); a between :v and 9; a not between b + 1 and :v; :v between a and b; b && a = :v; \
        (b, a) = (:b, :v); (b, a) in ((1, 2), (:b, :v)); case a when 1 then 0 when :v then 1 end; if(a = :v, 1, 0); \
        a is not distinct from :v; a = :v order by b limit 1; a = :v collate utf8mb4_bin";
    for condition in conditions.split("; ") {
        assert_eq!(found(&format!("delete from t where {condition}")), "= SELECT a FROM t", "{condition}");
    }
    let others = "a + 1 = :v; 1 + a = :v; a = :v + 1; a = -:v; f(a) = :v; a = f(:v); :v = f(a); :v = 1.5; :v = 'a'; @a = :v; \
        a << :v; a like :v; a and :v; :v = a div 2; (select count(*) from s) > :v";
    for condition in others.split("; ") {
        assert_eq!(found(&format!("delete from t where {condition}")), "", "{condition}");
    }
}

#[test]
fn the_query_of_a_column_has_the_tables_that_its_name_sees() {
    let table = [
        ("update ignore s.t as x set b = 1 where x.`a b` = :v", "SELECT x.`a b` FROM s.t as x"),
        ("update t join s on s.a = :v set b = 1", "SELECT s.a FROM t join s on s.a = ?"),
        ("update t set b = 1 from s where a = :v", "SELECT a FROM t, s"),
        ("delete from t using t join s using (id) where a = :v", "SELECT a FROM t join s using (id)"),
        ("delete from t where id in (select id from s where a = :v)", "SELECT (SELECT a FROM s) FROM t"),
        ("delete from t where :v in (select distinct a from s)", "SELECT (SELECT a FROM s) FROM t"),
        ("insert into t select 1 from s union select 2 from u where u.order = :v for update", "SELECT u.order FROM u"),
        ("insert into t values ((select b from s where a = :v))", "SELECT a FROM s"),
        ("insert into t values (1) on duplicate key update b = if(a < :v, 1, 0)", "SELECT a FROM t"),
        ("with c as (select 1 a) select 1 from c where a = :v", "with c as (select 1 a) SELECT (SELECT a FROM c)"),
    ];
    for (text, query) in table {
        assert_eq!(found(text), format!("= {query}"), "{text}");
    }
}

#[test]
fn a_stored_value_leads_to_its_column() {
    let table = [
        ("insert ignore t values (1, 2), (f(1, 2), :v)", "> t 1"),
        ("replace into s.t (b, `a``b`) value (1, :v)", "> s.t a`b"),
        ("insert into t set b = 1, a = :v on duplicate key update b = 2", "> t a"),
        ("insert into t values (1) on duplicate key update b = 2, a = :v", "> t a"),
        ("insert into t (b, a) select distinct b, :v as x from s", "> t a"),
        ("insert into t select * from (select 1, :v) as new where true", "> t 1"),
        ("insert into t select s.*, :v from s", ""),
        ("insert into t select 1 from (select :v) as new", ""),
        ("update t x set x.a = :v order by b", "> t a"),
        ("update t, s set s.a = :v", "> SELECT s.a FROM t, s"),
        ("update t set a = :v + 1", ""),
        ("update t set a = coalesce(:v, a)", "~ t a"),
        ("update t set a = if(:v, 1, 2)", ""),
        ("insert into t values (case when b then ifnull(:v, 0) else 1 end)", "~ t 0"),
        ("call shop.book(1, :v)", "~ book 1"),
    ];
    for (text, expected) in table {
        assert_eq!(found(text), expected, "{text}");
    }
}

fn words() -> impl Strategy<Value = String> {
    let words = "( ( ) ) , :v :v :v a . `` = < in not between and case when then end select insert update delete call into \
                 values set from on duplicate key with union coalesce is distinct * or partition using";
    let words: Vec<&str> = words.split(' ').collect();
    prop::collection::vec(prop::sample::select(words), 1..20).prop_map(|words| words.join(" "))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    #[test]
    fn any_sequence_of_words_has_an_outline(start in "(insert t|update t set|select)?", words in words()) {
        if let Ok(statement) = Statement::parse(Dialect::Mysql, &format!("{start} {words}")) {
            prop_assert_eq!(statement.places.len(), words.matches(":v").count());
        }
    }
}
