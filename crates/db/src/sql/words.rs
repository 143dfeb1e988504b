//! A statement as a list of tokens, for simple keyword checks.

use super::places::Token;

/// Keywords, names, literals and symbols, in capitals. Strings keep their quotation marks, and so do names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Words(Vec<String>);

impl Words {
    pub(super) fn new(sql: &str, tokens: &[Token]) -> Words {
        Words(tokens.iter().map(|token| sql[token.range.clone()].to_ascii_uppercase()).collect())
    }

    pub fn first(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    pub fn has(&self, word: &str) -> bool {
        self.0.iter().any(|found| found == word)
    }

    pub(super) fn all(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    /// Returns the words outside parentheses. Each parenthesized group is represented by its `(`.
    pub(super) fn outer(&self) -> Vec<&str> {
        level(&self.all())
    }

    /// The tables into which it inserts rows without a value for `column`, in capitals. `position` is the column's place in its table,
    /// from 1.
    pub fn inserts_without(&self, column: &str, position: usize) -> Vec<&str> {
        // Such a name is written in another way.
        if column.contains(QUOTES) {
            return Vec::new();
        }
        let all = self.all();
        (0..all.len()).filter_map(|at| insert_without(&all[at..], column, position)).collect()
    }
}

const QUOTES: [char; 5] = ['"', '\'', '`', '[', ']'];

/// The table, if the words begin with such an insert.
fn insert_without<'w>(words: &[&'w str], column: &str, position: usize) -> Option<&'w str> {
    let (["INSERT" | "REPLACE", "INTO", rest @ ..] | ["INSERT", "OR", _, "INTO", rest @ ..]) = words else {
        return None;
    };
    let ([_, ".", table, rest @ ..] | [table, rest @ ..]) = rest else { return None };
    let (["AS", _, rest @ ..] | rest) = rest;
    let has_no_value = match rest {
        ["(", "SELECT" | "WITH" | "VALUES" | "TABLE" | "(", ..] => false,
        ["(", list @ ..] => !level(list).iter().any(|name| name.trim_matches(QUOTES).eq_ignore_ascii_case(column)),
        // A star stands for any number of values.
        ["VALUES", "(", row @ ..] => !row.contains(&"*") && level(row).split(|word| *word == ",").count() < position,
        ["DEFAULT", "VALUES", ..] => true,
        _ => false,
    };
    has_no_value.then(|| table.trim_matches(QUOTES))
}

/// The words on the level of the first one, up to the parenthesis that closes this level.
fn level<'w>(words: &[&'w str]) -> Vec<&'w str> {
    let (mut found, mut depth) = (Vec::new(), 0_usize);
    for &word in words {
        match (word, depth) {
            (")", 0) => break,
            (")", _) => depth -= 1,
            (_, 0) => found.push(word),
            _ => {}
        }
        depth += usize::from(word == "(");
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::sql::{Dialect, Statement};

    #[test]
    fn an_insert_leaves_a_column_out_by_its_list_or_by_the_number_of_its_values() {
        let table = [
            ("insert into booking (id) values (:customer)", true),
            ("insert or replace into shop.\"Booking\" as b (id) select 1", true),
            ("insert into booking values (coalesce(:id, 1)), (2)", true),
            ("insert into booking values (:id, :name)", false),
            ("insert into booking (id, \"customer\") values (:id, :name)", false),
            ("insert into booking (select :id, :name)", false),
            ("insert into bookings (id) values (:id)", false),
            ("with n as (insert into booking (id) values (1) returning customer) table n", true),
            ("update booking set id = :id", false),
        ];
        for (sql, expected) in table {
            let words = Statement::parse(Dialect::Postgres, sql).unwrap().words;
            assert_eq!(words.inserts_without("customer", 2).contains(&"BOOKING"), expected, "{sql}");
        }
    }
}
