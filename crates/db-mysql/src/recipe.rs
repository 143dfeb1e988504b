//! The SQL that begins and ends a branch in MariaDB and MySQL, loaded from `recipe.toml`.

use std::sync::LazyLock;
use std::time::Duration;

use handfast_db::{fill, recipe};
use serde::Deserialize;

use crate::limits::WAIT_LONGER;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recipe {
    pub session: SessionRecipe,
    pub transaction: TransactionRecipe,
    pub condition: ConditionRecipe,
    pub answer: ResponseRecipe,
    pub blame: BlameRecipe,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionRecipe {
    pub set: String,
    pub own: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransactionRecipe {
    begin: String,
    set_spare: String,
    release_spare: String,
    is_begun: String,
    decide: String,
    mark: String,
    commit: String,
    read_outcome: String,
    pub roll_back: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConditionRecipe {
    pub is_flushed: String,
    pub takes_writes: String,
}

/// Numbers of errors, as in [`BlameRecipe`].
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResponseRecipe {
    pub taken: Vec<u16>,
    pub ended: Vec<u16>,
    pub no_savepoint: Vec<u16>,
    pub rolled_back: Vec<u16>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BlameRecipe {
    pub cut: Vec<u16>,
    pub connection: Vec<u16>,
    pub world: Vec<u16>,
    pub message: Vec<u16>,
    pub statement: Vec<u16>,
    pub command: Vec<u16>,
}

pub static RECIPE: LazyLock<Recipe> = LazyLock::new(|| recipe(include_str!("../recipe.toml")));

impl Recipe {
    /// Returns the SQL that begins a transaction with `left` remaining and sets `spares` spare savepoints.
    pub fn begin(&self, left: Duration, spares: usize) -> String {
        let seconds = (left + WAIT_LONGER).as_secs().to_string();
        let mut statements = vec![fill(&self.transaction.begin, &[("seconds", &seconds)])];
        statements.extend((1..=spares).map(|number| numbered(&self.transaction.set_spare, number)));
        statements.join("; ")
    }

    /// Releases a spare savepoint and sets it again. The release fails if the open transaction is not the one that was begun.
    pub fn check(&self, spare: usize) -> String {
        let TransactionRecipe { release_spare, set_spare, .. } = &self.transaction;
        format!("{}; {}", numbered(release_spare, spare), numbered(set_spare, spare))
    }

    /// The last message: four statements.
    pub fn commit(&self, outcome: &str, gtrid: &str) -> String {
        let TransactionRecipe { is_begun, mark, commit, .. } = &self.transaction;
        let mark = fill(mark, &[("outcome", outcome), ("gtrid", gtrid)]);
        format!("{is_begun}; {}; {mark}; {commit}", self.decide())
    }

    fn decide(&self) -> String {
        let ConditionRecipe { is_flushed, takes_writes } = &self.condition;
        fill(&self.transaction.decide, &[("is_flushed", is_flushed), ("takes_writes", takes_writes)])
    }

    pub fn read_outcome(&self, outcome: &str, gtrid: &str) -> String {
        fill(&self.transaction.read_outcome, &[("outcome", outcome), ("gtrid", gtrid)])
    }
}

fn numbered(statement: &str, number: usize) -> String {
    fill(statement, &[("number", &number.to_string())])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `vectors.toml`: the statements that clients in every language must produce.
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Vectors {
        outcome: String,
        gtrid: String,
        seconds_left: u64,
        begin: String,
        commit: String,
        read_outcome: String,
    }

    #[test]
    fn the_text_is_that_of_the_vectors() {
        let vectors: Vectors = recipe(include_str!("../vectors.toml"));
        let Vectors { outcome, gtrid, .. } = &vectors;
        assert_eq!(RECIPE.begin(Duration::from_secs(vectors.seconds_left), 0), vectors.begin);
        assert_eq!(RECIPE.commit(outcome, gtrid), vectors.commit);
        assert_eq!(RECIPE.read_outcome(outcome, gtrid), vectors.read_outcome);
    }
}
