//! The flags of `resource add` that become options of an address, most of them for ODBC, and `resource sql`.

use std::io::Read;
use std::path::{Path, PathBuf};

use handfast_db_odbc::limits::DIALECT_FILE_BYTES_MAX;
use handfast_db_odbc::{Dialect, FILE_DIALECT, dialect_names};
use handfast_protocol::ResourceKind;

use super::CommandError;

/// Each flag adds an option to the URL.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "ODBC")]
pub struct OdbcArgs {
    /// The database's dialect [default: chosen by the product's name]
    #[arg(long, value_name = "NAME", value_parser = dialect_names())]
    dialect: Option<String>,
    /// A dialect file of your own, which the server stores; needs an administrator
    #[arg(long, value_name = "FILE", conflicts_with = "dialect")]
    dialect_file: Option<PathBuf>,
    /// Confirm that the database stores each commit before it answers: for PostgreSQL with fsync or full_page_writes off, as at Neon, or
    /// an ODBC dialect that cannot check that
    #[arg(long, help_heading = None)]
    commits_are_durable: bool,
}

impl OdbcArgs {
    /// Returns the address with the options, and the text of the dialect file.
    pub fn apply(self, kind: ResourceKind, mut address: String) -> Result<(String, Option<String>), CommandError> {
        let dialect = self.dialect.as_deref().or(self.dialect_file.as_ref().map(|_| FILE_DIALECT));
        let is_odbc = kind == ResourceKind::OdbcMarker;
        let is_postgres = matches!(kind, ResourceKind::PostgresMarker | ResourceKind::PostgresTwoPhase);
        let refused = |text: &str| Err(CommandError::Dialect(text.to_owned()));
        if dialect.is_some() && !is_odbc {
            return refused("--dialect and --dialect-file need --database odbc://USER@SOURCE");
        }
        if self.commits_are_durable && !is_odbc && !is_postgres {
            return refused("--commits-are-durable is only for PostgreSQL and ODBC");
        }
        let durable = self.commits_are_durable.then(|| "commits-are-durable".to_owned());
        for option in dialect.map(|name| format!("dialect={name}")).into_iter().chain(durable) {
            if !address.split(['?', '&']).any(|known| known == option) {
                address.push(if address.contains('?') { '&' } else { '?' });
                address.push_str(&option);
            }
        }
        Ok((address, self.dialect_file.as_deref().map(read).transpose()?.map(|(text, _)| text)))
    }
}

pub fn read(path: &Path) -> Result<(String, Dialect), CommandError> {
    let failed = |cause: &dyn std::fmt::Display| CommandError::Dialect(format!("{}: {cause}", path.display()));
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|cause| failed(&cause))?;
    file.take(DIALECT_FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|cause| failed(&cause))?;
    let text = String::from_utf8(bytes).map_err(|_| failed(&"it is not UTF-8 text; save it as UTF-8"))?;
    let dialect = Dialect::parse(&text).map_err(|cause| failed(&cause))?;
    Ok((text, dialect))
}

pub fn setup_sql(name: Option<&str>, file: Option<&Path>) -> Result<Vec<String>, CommandError> {
    let dialect = match file {
        Some(file) => read(file)?.1,
        None => name.and_then(Dialect::shipped).expect("clap has checked the name"),
    };
    Ok(dialect.setup_sql())
}
