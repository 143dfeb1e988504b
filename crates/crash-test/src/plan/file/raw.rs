//! A plan file as it is written.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Deserialize;
use toml::Spanned;

use super::{Engine, Format};

pub type Named<T> = BTreeMap<Spanned<String>, T>;

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct Plan {
    pub definitions: Option<Spanned<PathBuf>>,
    pub port: Option<Spanned<u16>>,
    pub coordinator: Option<Spanned<bool>>,
    pub setup: Vec<Spanned<String>>,
    pub stall_timeout: Option<Spanned<String>>,
    pub connect_timeout: Option<Spanned<String>>,
    pub settle_time: Option<Spanned<String>>,
    pub backlog: Option<Spanned<usize>>,
    pub servers: Named<Server>,
    pub databases: Named<Database>,
    pub programs: Named<Program>,
    pub inputs: Vec<Input>,
    pub results: Vec<Spanned<Result>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table [servers.NAME]")]
pub struct Server {
    pub definitions: Option<Spanned<PathBuf>>,
    pub port: Option<Spanned<u16>>,
    pub service: Option<Spanned<bool>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, expecting = "a table [databases.NAME]")]
pub struct Database {
    pub engine: Engine,
    pub schema: Option<Spanned<PathBuf>>,
    pub two_phase: Option<Spanned<bool>>,
    pub file: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table [programs.NAME]")]
pub struct Program {
    pub command: Spanned<String>,
    pub participant: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, expecting = "a table [[inputs]]")]
pub struct Input {
    pub queue: Spanned<String>,
    pub server: Option<Spanned<String>>,
    pub file: Spanned<PathBuf>,
    pub format: Option<Format>,
    pub key_from: Option<String>,
    pub delimiter: Option<Spanned<String>>,
    pub decimal_comma: Option<bool>,
    pub skip: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, expecting = "a table [[results]]")]
pub struct Result {
    pub queue: Option<Spanned<String>>,
    pub server: Option<Spanned<String>>,
    pub query: Option<Spanned<String>>,
    pub database: Option<Spanned<String>>,
    pub command: Option<Spanned<String>>,
    #[serde(default)]
    pub ordered: bool,
    pub may_be_empty: Option<bool>,
    #[serde(default)]
    pub ignore: Vec<String>,
}
