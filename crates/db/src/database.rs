//! A kind of database.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use handfast_protocol::{CallFailed, GlobalId, Resource, ResourceKind};

use crate::branch::Site;
use crate::driver::Driver;
use crate::findings::{Finding, Target};
use crate::onlooker::{Columns, LookError, Onlooker};
use crate::registration::{InstallError, Installed, Registration};
use crate::secrets::Secrets;
use crate::sighting::Sighting;
use crate::sql::Dialect;

/// PostgreSQL, SQLite, or another one. Everything else about a database is reached from here.
#[async_trait]
pub trait Database: Debug + Send + Sync {
    /// The name of its functions in a client: `postgres`, `sqlite`.
    fn name(&self) -> &'static str;

    fn dialect(&self) -> Dialect;

    /// The address that is registered for a URL of this database; `None` for a URL of another database. The address holds no
    /// password.
    fn address<'u>(&self, url: &'u str) -> Option<&'u str>;

    /// The reverse of [`Self::address`].
    fn url(&self, address: &str) -> String {
        address.to_owned()
    }

    /// The address is the path of a file, which `resource add` makes if it is not there.
    fn is_file(&self) -> bool {
        false
    }

    /// The kind of a resource that takes part with a marker row, or that prepares. `None`: this one cannot prepare.
    fn kind(&self, is_two_phase: bool) -> Option<ResourceKind>;

    /// A registered database, for the transactions of one process.
    fn site(&self) -> Arc<dyn Site>;

    /// A registered database, for the coordinator. It connects when it is first called.
    fn driver(&self, of: &Resource, secrets: &Secrets) -> Arc<dyn Driver>;

    /// A connection beside all transactions. If the server does not answer yet, this tries again for up to `within`.
    async fn look_on(&self, address: &str, within: Duration) -> Result<Box<dyn Onlooker>, LookError>;

    fn columns(&self) -> Columns;

    /// A name for SQL.
    fn quoted(&self, name: &str) -> String {
        format!("\"{}\"", name.replace('"', "\"\""))
    }

    /// `resource test`. It changes nothing, and stops at a failure that makes further checks impossible.
    async fn examine(&self, target: Target<'_>, secrets: &Secrets) -> Vec<Finding>;

    /// `resource add`, after the address was found fit: makes the tables, reads or draws the resource's id, and writes the row of
    /// this coordinator, so that the database accepts its next attach (P3). A row that is ahead of us stays, and the notes say
    /// so.
    async fn install(&self, registration: Registration<'_>, secrets: &Secrets) -> Result<Installed, InstallError>;

    /// The traces of a transaction there now. Changes nothing.
    async fn sight(&self, resource: &Resource, id: GlobalId, secrets: &Secrets) -> Result<Sighting, CallFailed>;

    /// A setting that may make the resource behave otherwise than its owner expects.
    fn setting(&self, _of: &Resource) -> Option<Finding> {
        None
    }
}
