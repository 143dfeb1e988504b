//! Pagination of lists whose length is known.

use super::fields::{Fields, address};
use super::format::grouped;
use super::limits::ROWS_SHOWN;

/// The position of a page in its list.
#[derive(Debug)]
pub struct Pager {
    /// Such as `1 to 100 of 2,000`.
    pub range: String,
    /// Addresses of the neighbouring pages; empty if there is none.
    pub before: String,
    pub after: String,
}

impl Pager {
    /// The number of rows before the requested page.
    pub fn skipped(fields: &Fields) -> usize {
        usize::try_from(fields.number("from")).unwrap_or(usize::MAX)
    }

    /// Describes the requested page of a list with `total` rows. `path` and `parameters` lead to its first page.
    pub fn new(fields: &Fields, total: usize, path: &str, parameters: &[(&str, &str)]) -> Pager {
        let first = Pager::skipped(fields).min(total);
        let end = total.min(first + ROWS_SHOWN);
        let link = |from: usize| address(path, &[parameters, &[("from", from.to_string().as_str())][..]].concat());
        let [from, to, of] = [end.min(first + 1), end, total].map(|number| grouped(number as u64));
        Pager {
            range: format!("{from} to {to} of {of}"),
            before: if first > 0 { link(first.saturating_sub(ROWS_SHOWN)) } else { String::new() },
            after: if end < total { link(end) } else { String::new() },
        }
    }

    /// Returns the requested page of `all`.
    pub fn cut<T>(all: Vec<T>, fields: &Fields, path: &str, parameters: &[(&str, &str)]) -> (Vec<T>, Pager) {
        let pager = Pager::new(fields, all.len(), path, parameters);
        (all.into_iter().skip(Pager::skipped(fields)).take(ROWS_SHOWN).collect(), pager)
    }
}
