//! Connections to a data source, which live in the child process.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use handfast_db::Secrets;
use handfast_db::limits::{CONNECT_TIMEOUT, FILED_USER_AGE_MAX, LOCK_TIMEOUT};
use handfast_protocol::ResourceName;
use tokio::time::{Instant, timeout};

use crate::address::Address;
use crate::codec::{Call, Execution, Isolation, Product, Reply, Rows};
use crate::failure::Failure;
use crate::process::Process;

/// A data source with a child process of its own, which is started at need.
#[derive(Debug)]
pub struct Source {
    name: ResourceName,
    address: String,
    secrets: Secrets,
    /// Never locked over an await.
    process: Mutex<Option<Arc<Process>>>,
}

impl Source {
    /// `name` selects the secret file.
    pub fn new(name: &ResourceName, address: &str, secrets: &Secrets) -> Source {
        Source { name: name.clone(), address: address.to_owned(), secrets: secrets.clone(), process: Mutex::default() }
    }

    /// The same data source with another process.
    pub(crate) fn apart(&self) -> Source {
        Source::new(&self.name, &self.address, &self.secrets)
    }

    /// The connection commits each statement by itself, and has the driver's default isolation level.
    pub async fn connect(&self) -> Result<Connection, Failure> {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let address: Address = self.address.parse()?;
        let filed = address.filed_login(&self.name, &self.secrets).await?;
        let (user, password) = filed.map(|filed| (filed.user, filed.password)).unzip();
        let reused_until =
            user.as_ref().is_some_and(|user| *user != address.user).then(|| Instant::now() + FILED_USER_AGE_MAX);
        let call = Call::Connect {
            source: address.source.clone(),
            user: user.unwrap_or(address.user),
            password: password.iter().map(|password| String::from_utf8_lossy(password.as_bytes())).collect(),
            timeout_seconds: CONNECT_TIMEOUT.as_secs() as u32,
        };
        let (process, number) = (self.process()?, NUMBERS.fetch_add(1, Ordering::Relaxed));
        let mut connection = Connection {
            process,
            number,
            product: Product::default(),
            is_usable: true,
            autocommits: true,
            reused_until,
        };
        // The driver's own timeout has the better text.
        match timeout(CONNECT_TIMEOUT + Duration::from_secs(1), connection.call(call)).await {
            Ok(Ok(Reply::Connected(product))) => connection.product = product,
            Ok(Err(Failure::Database(diagnostic))) => {
                return Err(Failure::Login {
                    source_name: address.source,
                    diagnostic,
                    has_password: password.is_some(),
                });
            }
            Ok(Err(failure)) => return Err(failure),
            Ok(Ok(_)) | Err(_) => return Err(Failure::NoLogin),
        }
        Ok(connection)
    }

    fn process(&self) -> Result<Arc<Process>, Failure> {
        let mut kept = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        match kept.as_ref().filter(|process| process.is_running()) {
            Some(process) => Ok(Arc::clone(process)),
            None => Ok(Arc::clone(kept.insert(Arc::new(Process::start(&self.secrets)?)))),
        }
    }
}

/// Dropping it cancels its statement and rolls its transaction back.
#[derive(Debug)]
pub struct Connection {
    process: Arc<Process>,
    number: u64,
    pub product: Product,
    /// False during a call, so also after a cancelled one, and after a timeout or the loss of the connection.
    is_usable: bool,
    pub(crate) autocommits: bool,
    /// Set if a secret file has chosen the user.
    reused_until: Option<Instant>,
}

impl Connection {
    pub fn is_open(&self) -> bool {
        self.is_usable && self.process.is_running()
    }

    pub(crate) fn is_reusable(&self) -> bool {
        self.is_open() && self.reused_until.is_none_or(|until| Instant::now() < until)
    }

    /// Runs a statement without parameters, which may wait for a lock for [`LOCK_TIMEOUT`].
    pub async fn run(&mut self, sql: &str) -> Result<Rows, Failure> {
        self.run_within(sql, LOCK_TIMEOUT).await
    }

    pub async fn run_within(&mut self, sql: &str, time: Duration) -> Result<Rows, Failure> {
        self.execute(Execution { sql: sql.to_owned(), timeout_seconds: time.as_secs(), ..Execution::default() }).await
    }

    pub async fn run_all(&mut self, statements: &[String]) -> Result<(), Failure> {
        for sql in statements {
            self.run(sql).await?;
        }
        Ok(())
    }

    /// Returns each value as text without the padding of `CHAR`, and NULL as an empty text.
    pub async fn texts(&mut self, sql: &str) -> Result<Vec<Vec<String>>, Failure> {
        let text = |value: Option<Vec<u8>>| String::from_utf8_lossy(&value.unwrap_or_default()).trim_end().to_owned();
        Ok(self.run(sql).await?.rows.into_iter().map(|row| row.into_iter().map(text).collect()).collect())
    }

    /// The first column of [`Self::texts`].
    pub async fn column(&mut self, sql: &str) -> Result<Vec<String>, Failure> {
        Ok(self.texts(sql).await?.into_iter().filter_map(|row| row.into_iter().next()).collect())
    }

    pub async fn execute(&mut self, execution: Execution) -> Result<Rows, Failure> {
        self.rows(Call::Execute(execution)).await
    }

    pub(crate) async fn primary_key(&mut self, schema: Option<&str>, table: &str) -> Result<Rows, Failure> {
        self.rows(Call::PrimaryKey { schema: schema.map(str::to_owned), table: table.to_owned() }).await
    }

    /// No transaction may be open, because turning autocommit on would commit it.
    pub async fn set_autocommit(&mut self, autocommits: bool) -> Result<(), Failure> {
        if self.autocommits != autocommits {
            self.call(Call::SetAutocommit(autocommits)).await?;
            self.autocommits = autocommits;
        }
        Ok(())
    }

    pub async fn set_isolation(&mut self, level: Isolation) -> Result<(), Failure> {
        self.call(Call::SetIsolation(level)).await.map(drop)
    }

    pub async fn commit(&mut self) -> Result<(), Failure> {
        self.call(Call::End { commit: true }).await.map(drop)
    }

    pub async fn roll_back(&mut self) -> Result<(), Failure> {
        self.call(Call::End { commit: false }).await.map(drop)
    }

    /// Ends the child process as a crash would, with all of its connections.
    pub(crate) fn kill(self) {
        self.process.kill();
    }

    async fn rows(&mut self, call: Call) -> Result<Rows, Failure> {
        match self.call(call).await? {
            Reply::Done(rows) => Ok(rows),
            Reply::Connected(_) | Reply::Closed => Err(Failure::Lost),
        }
    }

    async fn call(&mut self, call: Call) -> Result<Reply, Failure> {
        if !std::mem::replace(&mut self.is_usable, false) {
            return Err(Failure::Lost);
        }
        let response = self.process.call(self.number, call).await?;
        // Some drivers only stop waiting at a timeout, and the statement goes on.
        self.is_usable = !response.as_ref().is_err_and(|error| error.is_loss_of_connection() || error.is_timeout());
        response.map_err(Failure::Database)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.process.close(self.number);
    }
}
