//! Finds the type that the operator, cast or function around a parameter expects. XML does not say whether `1.10` is a
//! number, or whether a single element is a list, so the statement has to.

use super::outline::{Outline, Span};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Expected {
    #[default]
    Any,
    Text,
    Number,
}

const TEXT_TYPES: &str = "TEXT VARCHAR CHAR CHARACTER NCHAR NVARCHAR BPCHAR CITEXT CLOB NAME BINARY BLOB";
const NUMBER_TYPES: &str = "INT INTEGER SMALLINT BIGINT INT2 INT4 INT8 SIGNED UNSIGNED NUMERIC DECIMAL REAL FLOAT \
    FLOAT4 FLOAT8 DOUBLE MONEY";

/// The functions whose arguments are all texts.
const OF_TEXTS: &str = "CONCAT CONCAT_WS UPPER LOWER UCASE LCASE TRIM LTRIM RTRIM BTRIM REPLACE TRANSLATE REVERSE \
    INSTR LENGTH CHAR_LENGTH CHARACTER_LENGTH OCTET_LENGTH MD5 SHA1 UNHEX FROM_BASE64 TO_BASE64 FIND_IN_SET STRCMP \
    GROUP_CONCAT STRING_AGG QUOTE_LITERAL STR_TO_DATE";
/// The functions whose first argument is a text.
const OF_TEXT: &str =
    "SUBSTR SUBSTRING SUBSTRING_INDEX MID LEFT RIGHT LPAD RPAD REPEAT SHA2 REGEXP_REPLACE REGEXP_SUBSTR";
const OF_NUMBERS: &str = "ABS ROUND FLOOR CEIL CEILING MIN MAX GREATEST LEAST SUM AVG";
/// The functions whose first argument is a JSON array, or has one at the path in the second.
const OF_LIST: &str = "JSON_ARRAY_ELEMENTS JSON_ARRAY_ELEMENTS_TEXT JSON_TO_RECORDSET JSON_ARRAY_LENGTH JSON_LENGTH";

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

impl Outline<'_> {
    pub fn expected(&self, value: &Span) -> Expected {
        let (before, after) = (self.word_before(value.start), self.word(value.end));
        let is_beside = |words| is_among(words, before) || is_among(words, after);
        let cast = self.cast(value).map_or("", |(name, _)| name);
        let (function, position) = self.function_of(value).unwrap_or_default();
        // Arithmetic binds more tightly than `||`, except in SQLite, which converts a text for it.
        if is_among(TEXT_TYPES, cast) {
            Expected::Text
        } else if is_among(NUMBER_TYPES, cast) || is_beside("+ - * / % ^ DIV MOD") || is_among(OF_NUMBERS, function) {
            Expected::Number
        } else if is_beside("LIKE ILIKE GLOB REGEXP RLIKE COLLATE")
            || [value.start.saturating_sub(2), value.end].iter().any(|at| self.text(*at..at + 2) == "||")
            || is_among(OF_TEXTS, function)
            || is_among(OF_TEXT, function) && position == 0
            || matches!(function, "FORMAT" | "PRINTF") && position > 0
            || self.equals_string(value)
        {
            Expected::Text
        } else if is_beside("< > BETWEEN")
            || after == "=" && self.word(value.end + 1).starts_with(|c: char| c.is_ascii_digit())
            || before == "=" && is_among("< >", self.word_before(value.start - 1))
        {
            Expected::Number
        } else {
            Expected::Any
        }
    }

    /// If the statement reads an array from the parameter at this token, returns the path from the parameter to it.
    pub fn list_path(&self, at: usize) -> Option<Vec<String>> {
        let (mut value, mut path) = (at..at + 1, Vec::new());
        loop {
            if let Some(wider) = self.cast(&value).map(|(_, wider)| wider).or_else(|| self.passed_on(&value)) {
                value = wider;
            } else if self.text(value.end..value.end + 2) == "->" {
                path.extend(names(&self.string(value.end + 2)?)?);
                value.end += 3;
            } else {
                break;
            }
        }
        let (function, position) = self.function_of(&value)?;
        let inner = if self.word(value.end) == "," { self.string(value.end + 1)? } else { String::new() };
        let has = |words| self.content(None).any(|at| is_among(words, &self.text(at..at + 1).to_ascii_uppercase()));
        let extracts = || has("JSON_EXTRACT") || self.content(None).any(|at| self.text(at..at + 2) == "->");
        let inner = match (function.replace("JSONB", "JSON").as_str(), position) {
            ("JSON_TABLE" | "JSON_PATH_QUERY", 0) => inner.strip_suffix("[*]")?,
            // It also lists the keys and values of an object, and in PostgreSQL only those.
            ("JSON_EACH", 0) if !self.is_postgres_parameter(at) && (!has("KEY") || extracts()) => &inner,
            ("JSON_POPULATE_RECORDSET", 1) | ("UNNEST" | "ANY" | "ALL" | "CARDINALITY", 0) => &inner,
            (function, 0) if is_among(OF_LIST, function) => &inner,
            _ => return None,
        };
        path.extend(names(inner)?);
        Some(path)
    }

    /// The first word of the type that the value is cast to, and the whole cast.
    fn cast(&self, value: &Span) -> Option<(&str, Span)> {
        let name = self.word(value.end + 1);
        if self.word(value.end) == "::" {
            let brackets = if self.text(value.end + 2..value.end + 4) == "[]" { 2 } else { 0 };
            return Some((name, value.start..value.end + 2 + brackets));
        }
        let open = value.start.checked_sub(1).filter(|open| self.word(*open) == "(")?;
        let is_cast = matches!((self.word_before(open), self.word(value.end)), ("CAST", "AS") | ("CONVERT", ","));
        self.group(open).filter(|_| is_cast).map(|group| (name, open - 1..group.end))
    }

    /// The function that has the value as an argument, and its position there.
    fn function_of(&self, value: &Span) -> Option<(&str, usize)> {
        self.position_in_list(value).map(|(open, position)| (self.word_before(open), position))
    }

    /// Whether the value is tested for being equal to a string, as in `:a = '1.10'` or `:a in ('1.10')`.
    fn equals_string(&self, value: &Span) -> bool {
        let operators = [&["="][..], &["<", ">"], &["!", "="], &["IN", "("], &["NOT", "IN", "("], &["WHEN"]];
        let follows = |words: &[&str]| {
            words.iter().zip(value.end..).all(|(word, at)| self.word(at) == *word)
                && self.is_string(value.end + words.len())
        };
        self.word_before(value.start) != "THEN" && operators.into_iter().any(follows)
    }

    fn string(&self, at: usize) -> Option<String> {
        self.is_string(at).then(|| self.text(at..at + 1).trim_matches('\'').to_owned())
    }
}

/// The names in a JSON path such as `$.Lines.Line`, unless it has other steps.
fn names(path: &str) -> Option<Vec<String>> {
    let names = path.trim_start_matches('$').split('.').filter(|name| !name.is_empty());
    (!path.contains(['[', '*', '"'])).then(|| names.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::{Dialect, Statement, TypeContext};

    fn context(dialect: Dialect, expression: &str) -> TypeContext {
        Statement::parse(dialect, &format!("select {expression}")).unwrap().places.remove(0).context
    }

    #[test]
    fn the_nearest_operator_decides() {
        let texts = [":a::text", "cast(:a as char(9))", "'x' || coalesce(:a, '')", "substr(:a, 2)", ":a in ('1.10')"];
        let numbers = ["'x' || :a * 2", "(:a + 1)::text", ":a::int::text", "5 <= :a", "upper(greatest(:a, 1))"];
        let others = [":a", "substr('x', :a)", ":a | 1", "f(:a)", ":a as text"];
        for (expressions, expected) in [(texts, Expected::Text), (numbers, Expected::Number), (others, Expected::Any)] {
            for expression in expressions {
                assert_eq!(context(Dialect::Postgres, expression).expected, expected, "{expression}");
            }
        }
    }

    #[test]
    fn a_function_of_arrays_names_a_list() {
        for (dialect, expression, path) in [
            (Dialect::Postgres, "jsonb_array_elements(:a::jsonb -> 'B')", Some("B")),
            (Dialect::Postgres, "json_populate_recordset(null::t, cast(:a as json))", Some("")),
            (Dialect::Postgres, "json_each(:a)", None),
            (Dialect::Sqlite, "key, value ->> 'D' from json_each(:a, '$.B.C')", Some("B.C")),
            (Dialect::Sqlite, "j.key, j.value from json_each(:a) j", None),
            (Dialect::Mysql, "* from json_table(:a, '$[*]' columns (b int path '$')) t", Some("")),
            (Dialect::Mysql, "* from json_table(:a, '$' columns (b int path '$.B')) t", None),
        ] {
            assert_eq!(context(dialect, expression).list.map(|path| path.join(".")).as_deref(), path, "{expression}");
        }
    }
}
