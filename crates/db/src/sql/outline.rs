//! Navigates the parentheses, lists and clauses of a tokenized statement. This is not a parser: it accepts any token
//! sequence, and lookups that do not apply return nothing.

use std::ops::Range;

use super::places::{Token, TokenKind};

/// Consecutive tokens, by their indexes.
pub type Span = Range<usize>;

/// The tokens of a statement, and how they nest.
pub struct Outline<'a> {
    sql: &'a str,
    tokens: &'a [Token],
    /// For each token, the `(` that encloses it. A pair of parentheses does not enclose itself.
    parents: Vec<Option<usize>>,
    /// For each parenthesis, the other one of its pair. For any other token, the token itself.
    partners: Vec<usize>,
}

impl<'a> Outline<'a> {
    pub fn new(sql: &'a str, tokens: &'a [Token]) -> Outline<'a> {
        let (mut parents, mut partners) = (Vec::new(), (0..tokens.len()).collect::<Vec<_>>());
        let mut open = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            if token.kind == TokenKind::Symbol(')')
                && let Some(partner) = open.pop()
            {
                partners.swap(at, partner);
            }
            parents.push(open.last().copied());
            if token.kind == TokenKind::Symbol('(') {
                open.push(at);
            }
        }
        Outline { sql, tokens, parents, partners }
    }

    /// A keyword in capitals, or a symbol. Empty beyond the end, and `?` for any other token, such as a name after a dot.
    pub fn word(&self, at: usize) -> &'a str {
        let Some(token) = self.tokens.get(at) else { return "" };
        match &token.kind {
            TokenKind::Word(word) if at == 0 || self.tokens[at - 1].kind != TokenKind::Symbol('.') => word,
            TokenKind::Symbol(_) => &self.sql[token.range.clone()],
            _ => "?",
        }
    }

    pub fn word_before(&self, at: usize) -> &'a str {
        at.checked_sub(1).map_or("", |before| self.word(before))
    }

    /// Whether the token is a keyword or a name, quoted or not.
    pub fn is_name(&self, at: usize) -> bool {
        self.tokens.get(at).is_some_and(|token| match &token.kind {
            TokenKind::Word(word) => !word.bytes().all(|byte| byte.is_ascii_digit()),
            TokenKind::Quoted => !self.is_string(at),
            TokenKind::Symbol(_) | TokenKind::Parameter(_) => false,
        })
    }

    pub fn is_string(&self, at: usize) -> bool {
        self.tokens.get(at).is_some_and(|token| self.sql[token.range.clone()].starts_with('\''))
    }

    pub fn is_postgres_parameter(&self, at: usize) -> bool {
        self.tokens.get(at).is_some_and(|token| self.sql[token.range.clone()].starts_with('$'))
    }

    /// The name that starts at this token, with its qualifiers.
    pub fn name_from(&self, start: usize) -> Option<Span> {
        let mut last = start;
        while self.word(last + 1) == "." && self.is_name(last + 2) {
            last += 2;
        }
        self.is_name(start).then_some(start..last + 1)
    }

    /// The name that ends before this token, with its qualifiers.
    pub fn name_before(&self, end: usize) -> Option<Span> {
        let mut start = end.checked_sub(1).filter(|last| self.is_name(*last))?;
        while start >= 2 && self.word(start - 1) == "." && self.is_name(start - 2) {
            start -= 2;
        }
        Some(start..end)
    }

    /// The name at this token, without its quotation marks.
    pub fn unquoted(&self, at: usize) -> String {
        let text = self.text(at..at + 1);
        match text.chars().next() {
            Some(mark @ ('`' | '"')) => {
                let name = &text[1..];
                name.strip_suffix(mark).unwrap_or(name).replace(&format!("{mark}{mark}"), &mark.to_string())
            }
            _ => text,
        }
    }

    /// The SQL of these tokens, with `?` for each parameter.
    pub fn text(&self, span: Span) -> String {
        let tokens = self.tokens.get(span).unwrap_or_default();
        let (mut text, mut copied) = (String::new(), tokens.first().map_or(0, |first| first.range.start));
        for token in tokens {
            text.push_str(&self.sql[copied..token.range.start]);
            let is_parameter = matches!(token.kind, TokenKind::Parameter(_));
            text.push_str(if is_parameter { "?" } else { &self.sql[token.range.clone()] });
            copied = token.range.end;
        }
        text
    }

    pub fn parent(&self, at: usize) -> Option<usize> {
        self.parents.get(at).copied().flatten()
    }

    /// The pair that the parenthesis at this token belongs to, with its content.
    pub fn group(&self, at: usize) -> Option<Span> {
        let partner = *self.partners.get(at).filter(|partner| **partner != at)?;
        Some(at.min(partner)..at.max(partner) + 1)
    }

    /// The content of the parentheses that open at this token, or the whole statement.
    pub fn content(&self, open: Option<usize>) -> Span {
        match open {
            Some(open) => open + 1..self.group(open).map_or(self.tokens.len(), |group| group.end - 1),
            None => 0..self.tokens.len(),
        }
    }

    /// Returns the span's tokens outside parentheses. Each parenthesized group is represented by its `(`.
    pub fn level(&self, span: Span) -> impl Iterator<Item = usize> {
        let next = |at: &usize| Some(self.partners.get(*at)?.max(at) + 1);
        std::iter::successors(Some(span.start), next).take_while(move |at| *at < span.end)
    }

    /// The first of these keywords on the level of the span.
    pub fn find(&self, span: Span, words: &[&str]) -> Option<usize> {
        self.level(span).find(|at| words.contains(&self.word(*at)))
    }

    /// The parts of the span between its commas.
    pub fn items(&self, span: Span) -> Vec<Span> {
        let commas = self.level(span.clone()).filter(|at| self.word(*at) == ",");
        let mut start = span.start;
        commas.chain([span.end]).map(|end| std::mem::replace(&mut start, end + 1)..end).collect()
    }

    /// The keyword that begins the clause of this token, within its parentheses.
    pub fn clause(&self, at: usize) -> Option<usize> {
        self.level(self.content(self.parent(at)).start..at).filter(|at| self.begins_clause(*at)).last()
    }

    /// The rest of the clause that this keyword begins.
    pub fn clause_after(&self, keyword: usize) -> Span {
        let end = self.content(self.parent(keyword)).end;
        keyword + 1..self.level(keyword + 1..end).find(|at| self.begins_clause(*at)).unwrap_or(end)
    }

    fn begins_clause(&self, at: usize) -> bool {
        match self.word(at) {
            "SELECT" | "SET" | "UPDATE" | "DELETE" | "WHERE" | "HAVING" | "LIMIT" | "RETURNING" | "INTO" | "UNION"
            | "EXCEPT" | "INTERSECT" | ";" => true,
            "FROM" => self.word_before(at) != "DISTINCT",
            // FOR ORDER BY is part of an index hint.
            "GROUP" | "ORDER" => self.word_before(at) != "FOR",
            "ON" => matches!(self.word(at + 1), "DUPLICATE" | "CONFLICT"),
            "FOR" | "LOCK" => matches!(self.word(at + 1), "UPDATE" | "SHARE" | "IN"),
            "WINDOW" => self.word(at + 2) == "AS",
            _ => false,
        }
    }
}
