//! The baselines of `handfast bench compare`: databases that run a workload without Handfast.

use std::path::PathBuf;

use handfast_bench::{
    BaselineWorkload, BenchError, Database, Display, Figures, Kind, Load, PostgresBaseline, SqliteBaseline, describe,
    run_load,
};
use handfast_protocol::ResourceKind;
use handfast_temp_postgres::{Options as PostgresOptions, PostgresServer};

use super::CommandError;
use super::bench_compare::ComparedWork;
use super::database::absolute;

#[derive(Debug)]
pub enum BaselineDatabase {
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

impl BaselineDatabase {
    /// Starts a temporary PostgreSQL server if `url` is `None`.
    pub fn postgres(url: Option<String>, two_phase: bool) -> Result<BaselineDatabase, BenchError> {
        let private = match url {
            Some(_) => None,
            None => Some(Box::new(PostgresServer::start(PostgresOptions::default())?)),
        };
        let url = url.or(private.as_ref().map(|server| server.url())).unwrap_or_default();
        Ok(BaselineDatabase::Postgres { url, two_phase, _private: private })
    }

    pub fn sqlite(database: &std::path::Path) -> Result<BaselineDatabase, CommandError> {
        Ok(BaselineDatabase::Sqlite { database: absolute(database)?, file: SqliteBaseline::file_beside(database) })
    }

    /// Returns the benchmark that Handfast runs in this comparison.
    pub fn kind(&self, work: ComparedWork) -> Result<Kind, BenchError> {
        let database = match self {
            BaselineDatabase::Postgres { url, two_phase: false, .. } => (ResourceKind::PostgresMarker, url),
            BaselineDatabase::Postgres { url, two_phase: true, .. } => (ResourceKind::PostgresTwoPhase, url),
            BaselineDatabase::Sqlite { database, .. } => (ResourceKind::SqliteMarker, database),
        };
        let (kind, address) = database;
        Ok(match work {
            ComparedWork::Pair => Kind::Pair(Database { kind, address: address.clone() }),
            _ if matches!(self, BaselineDatabase::Sqlite { .. }) => return Err(BenchError::PairsOnly),
            ComparedWork::Send => Kind::Send,
            ComparedWork::Receive => Kind::Receive { journal: false },
            ComparedWork::Transfer => Kind::Transfer,
        })
    }

    /// Describes the database and its durability settings.
    pub async fn describe(&self) -> Result<String, BenchError> {
        match self {
            BaselineDatabase::Postgres { url, .. } => describe(url).await,
            BaselineDatabase::Sqlite { .. } => Ok(SqliteBaseline::describe()),
        }
    }

    /// The name and the description of each side of the comparison.
    pub fn sides(&self, work: ComparedWork) -> Vec<(&'static str, &'static str)> {
        match self {
            BaselineDatabase::Postgres { two_phase, .. } => {
                baseline_workloads(work, *two_phase).iter().map(|rivalry| (rivalry.name(), rivalry.what())).collect()
            }
            BaselineDatabase::Sqlite { .. } => vec![(SqliteBaseline::NAME, SqliteBaseline::WHAT)],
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
            BaselineDatabase::Postgres { url, two_phase, .. } => {
                measure_postgres(url, baseline_workloads(work, *two_phase)[side], load, display, stopped).await
            }
            BaselineDatabase::Sqlite { file, .. } => {
                let measured = match SqliteBaseline::prepare(file) {
                    Ok(baseline) => run_load(vec![baseline], load, display, stopped).await,
                    Err(error) => Err(error),
                };
                let cleared = SqliteBaseline::clear_up(file);
                let measured = measured?;
                cleared.map(|()| (1, measured.figures))
            }
        }
    }
}

fn baseline_workloads(work: ComparedWork, two_phase: bool) -> &'static [BaselineWorkload] {
    match work {
        ComparedWork::Send => &[BaselineWorkload::Send],
        ComparedWork::Receive => &[BaselineWorkload::Receive],
        ComparedWork::Transfer => &[BaselineWorkload::Transfer],
        ComparedWork::Pair if two_phase => &[BaselineWorkload::Pair, BaselineWorkload::RowsPrepared],
        ComparedWork::Pair => &[BaselineWorkload::Pair, BaselineWorkload::Rows],
    }
}

async fn measure_postgres(
    url: &str,
    rivalry: BaselineWorkload,
    load: &Load,
    display: &Display,
    mut stopped: impl Future<Output = ()> + Unpin,
) -> Result<(usize, Figures), BenchError> {
    let baseline = tokio::select! {
        baseline = PostgresBaseline::prepare(url, rivalry, load, display) => baseline?,
        () = &mut stopped => {
            PostgresBaseline::clear_up(url).await?;
            return Err(BenchError::Interrupted);
        }
    };
    let measured = run_load(baseline.clients(), load, display, stopped).await;
    let workers = baseline.workers();
    drop(baseline);
    let cleared = PostgresBaseline::clear_up(url).await;
    let measured = measured?;
    cleared.map(|()| (workers, measured.figures))
}
