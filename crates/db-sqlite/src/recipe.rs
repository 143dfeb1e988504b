//! The SQL that begins and ends a branch in SQLite, loaded from `recipe.toml`.

use std::sync::LazyLock;

use handfast_db::recipe;
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recipe {
    pub session: SessionRecipe,
    pub transaction: TransactionRecipe,
    /// Only for the clients that join an application's connection.
    #[serde(rename = "join")]
    _join: IgnoredAny,
    pub answer: ResponseRecipe,
    pub blame: BlameRecipe,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionRecipe {
    pub journal: String,
    pub flushed_in_wal: String,
    pub flushed_elsewhere: String,
    pub through_caches: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransactionRecipe {
    pub begin: String,
    pub mark: String,
    pub commit: String,
    pub roll_back: String,
}

/// Extended result codes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResponseRecipe {
    pub fenced: Vec<i32>,
}

/// Primary result codes.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BlameRecipe {
    pub schema: Vec<String>,
    pub cut: Vec<i32>,
    pub world: Vec<i32>,
    pub statement: Vec<i32>,
    pub message: Vec<i32>,
}

pub static RECIPE: LazyLock<Recipe> = LazyLock::new(|| recipe(include_str!("../recipe.toml")));
