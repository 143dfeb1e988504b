//! Caches the generated SQL for each statement and combination of value types, across all connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use handfast_db::Bound;

use super::literal::Literal;
use super::query::{Form, Query};
use super::search::TypeSearch;
use crate::client::PostgresBranch;
use crate::limits::CACHED_QUERIES_MAX;

#[derive(Debug, Default)]
pub struct Queries(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    /// By the statement, then by the literals of its values.
    queries: BTreeMap<String, BTreeMap<Vec<Literal>, Arc<Query>>>,
    count: usize,
}

impl Queries {
    /// Chooses parameter types with which PostgreSQL can prepare the statement. If the statement needs a table that an
    /// earlier statement creates, PostgreSQL infers the types at execution instead.
    ///
    /// The returned flag is true if the query was cached for an earlier message, in which case the tables may have
    /// changed since.
    pub async fn find(&self, branch: &mut PostgresBranch, bound: &Bound<'_>) -> (Arc<Query>, bool) {
        let literals = literals(bound);
        if let Some(known) = self.known(&bound.statement.sql, &literals) {
            return (known, true);
        }
        let query = |form| Query::new(bound.statement, form, &literals);
        if literals.is_empty() {
            return (self.keep(bound, query(Form::Inferred), literals.clone()), false);
        }
        let chosen = TypeSearch::new(branch, bound.statement, &literals).choose().await;
        match chosen {
            Some(query) => (self.keep(bound, query, literals), false),
            None => (Arc::new(query(Form::Inferred)), false),
        }
    }

    /// Returns the query if [`Self::find`] has chosen it for an earlier message.
    pub fn cached(&self, bound: &Bound<'_>) -> Option<Arc<Query>> {
        self.known(&bound.statement.sql, &literals(bound))
    }

    /// Forgets all queries, so that each is chosen anew.
    pub fn forget(&self) {
        *self.cache() = Cache::default();
    }

    fn known(&self, sql: &str, literals: &[Literal]) -> Option<Arc<Query>> {
        self.cache().queries.get(sql)?.get(literals).cloned()
    }

    fn keep(&self, bound: &Bound<'_>, query: Query, literals: Vec<Literal>) -> Arc<Query> {
        let mut cache = self.cache();
        if cache.count >= CACHED_QUERIES_MAX {
            *cache = Cache::default();
        }
        let query = Arc::new(query);
        cache.count += 1;
        cache.queries.entry(bound.statement.sql.clone()).or_default().insert(literals, Arc::clone(&query));
        query
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn literals(bound: &Bound<'_>) -> Vec<Literal> {
    bound.statement.places.iter().map(|place| Literal::of(&bound.values[place.parameter], &place.context)).collect()
}
