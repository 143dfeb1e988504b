//! The baselines of `handfast bench compare`: databases that run a workload without Handfast.

use std::path::PathBuf;

use handfast_bench::{
    BenchError, Database, Display, Figures, Kind, Load, Rival, Rivalry, SqliteRival, describe, run_load,
};
use handfast_protocol::ResourceKind;
use handfast_temp_postgres::{Options as PostgresOptions, PostgresServer};

use super::CommandError;
use super::bench_compare::ComparedWork;
use super::database::absolute;

#[derive(Debug)]
pub enum Opponent {
    Postgres {
        url: String,
        two_phase: bool,
        /// The temporary server, if no URL was given. Dropping it stops the server.
        _private: Option<Box<PostgresServer>>,
    },
    Sqlite {
        /// The database of the `pair` workload.
        database: String,
        /// The file for the row changes alone.
        file: PathBuf,
    },
}

impl Opponent {
    /// Starts a temporary PostgreSQL server if `url` is `None`.
    pub fn postgres(url: Option<String>, two_phase: bool) -> Result<Opponent, BenchError> {
        let private = match url {
            Some(_) => None,
            None => Some(Box::new(PostgresServer::start(PostgresOptions::default())?)),
        };
        let url = url.or(private.as_ref().map(|server| server.url())).unwrap_or_default();
        Ok(Opponent::Postgres { url, two_phase, _private: private })
    }

    pub fn sqlite(database: &std::path::Path) -> Result<Opponent, CommandError> {
        Ok(Opponent::Sqlite { database: absolute(database)?, file: SqliteRival::file_beside(database) })
    }

    /// Returns the benchmark that Handfast runs in this comparison.
    pub fn kind(&self, work: ComparedWork) -> Result<Kind, BenchError> {
        let database = match self {
            Opponent::Postgres { url, two_phase: false, .. } => (ResourceKind::PostgresMarker, url),
            Opponent::Postgres { url, two_phase: true, .. } => (ResourceKind::PostgresTwoPhase, url),
            Opponent::Sqlite { database, .. } => (ResourceKind::SqliteMarker, database),
        };
        let (kind, address) = database;
        Ok(match work {
            ComparedWork::Pair => Kind::Pair(Database { kind, address: address.clone() }),
            _ if matches!(self, Opponent::Sqlite { .. }) => return Err(BenchError::PairsOnly),
            ComparedWork::Send => Kind::Send,
            ComparedWork::Receive => Kind::Receive { journal: false },
            ComparedWork::Transfer => Kind::Transfer,
        })
    }

    /// Describes the database and its durability settings.
    pub async fn describe(&self) -> Result<String, BenchError> {
        match self {
            Opponent::Postgres { url, .. } => describe(url).await,
            Opponent::Sqlite { .. } => Ok(SqliteRival::describe()),
        }
    }

    /// The name and the description of each side of the comparison.
    pub fn sides(&self, work: ComparedWork) -> Vec<(&'static str, &'static str)> {
        match self {
            Opponent::Postgres { two_phase, .. } => {
                rivalries(work, *two_phase).iter().map(|rivalry| (rivalry.name(), rivalry.what())).collect()
            }
            Opponent::Sqlite { .. } => vec![(SqliteRival::NAME, SqliteRival::WHAT)],
        }
    }

    /// Measures one baseline and returns its worker count and results. Cleans up even after an error.
    pub async fn measure(
        &self,
        (work, side): (ComparedWork, usize),
        load: &Load,
        display: &Display,
        stopped: impl Future<Output = ()> + Unpin,
    ) -> Result<(usize, Figures), BenchError> {
        match self {
            Opponent::Postgres { url, two_phase, .. } => {
                measure_postgres(url, rivalries(work, *two_phase)[side], load, display, stopped).await
            }
            Opponent::Sqlite { file, .. } => {
                let measured = match SqliteRival::prepare(file) {
                    Ok(rival) => run_load(vec![rival], load, display, stopped).await,
                    Err(error) => Err(error),
                };
                let cleared = SqliteRival::clear_up(file);
                let measured = measured?;
                cleared.map(|()| (1, measured.figures))
            }
        }
    }
}

fn rivalries(work: ComparedWork, two_phase: bool) -> &'static [Rivalry] {
    match work {
        ComparedWork::Send => &[Rivalry::Send],
        ComparedWork::Receive => &[Rivalry::Receive],
        ComparedWork::Transfer => &[Rivalry::Transfer],
        ComparedWork::Pair if two_phase => &[Rivalry::Pair, Rivalry::RowsPrepared],
        ComparedWork::Pair => &[Rivalry::Pair, Rivalry::Rows],
    }
}

async fn measure_postgres(
    url: &str,
    rivalry: Rivalry,
    load: &Load,
    display: &Display,
    mut stopped: impl Future<Output = ()> + Unpin,
) -> Result<(usize, Figures), BenchError> {
    let rival = tokio::select! {
        rival = Rival::prepare(url, rivalry, load, display) => rival?,
        () = &mut stopped => {
            Rival::clear_up(url).await?;
            return Err(BenchError::Interrupted);
        }
    };
    let measured = run_load(rival.clients(), load, display, stopped).await;
    let workers = rival.workers();
    drop(rival);
    let cleared = Rival::clear_up(url).await;
    let measured = measured?;
    cleared.map(|()| (workers, measured.figures))
}
