//! A throwaway MariaDB server for tests and crash tests, using the installed binaries, a temporary directory and a free
//! loopback port. Tests may kill it at any moment, so never use it for data that you want to keep. Set `HANDFAST_MYSQL`
//! to the directory of MySQL's binaries to run MySQL instead.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use handfast_temp_postgres::{Account, OrphanGuard, PostgresError, copy, free_port, run};
use tempfile::TempDir;

struct Binaries {
    server: PathBuf,
    install: PathBuf,
    client: PathBuf,
    install_args: &'static [&'static str],
    server_args: &'static [&'static str],
}

static BINARIES: LazyLock<Binaries> = LazyLock::new(|| match std::env::var_os("HANDFAST_MYSQL").map(PathBuf::from) {
    Some(mysql) => Binaries {
        server: mysql.join("mysqld"),
        install: mysql.join("mysqld"),
        client: mysql.join("mysql"),
        install_args: &["--initialize-insecure"],
        server_args: &["--mysqlx=0"],
    },
    None => Binaries {
        server: "/usr/sbin/mariadbd".into(),
        install: "/usr/bin/mariadb-install-db".into(),
        client: "/usr/bin/mariadb".into(),
        install_args: &["--auth-root-authentication-method=normal", "--skip-test-db", "--innodb-log-file-size=4M"],
        server_args: &[],
    },
});

/// From launch to the first connection, crash recovery included.
const READY_WITHIN: Duration = Duration::from_secs(60);
const READY: &str = "ready for connections";

/// Run at each start. The user `app` may do everything, and has no password. MySQL 8.0.30 runs this file
/// with utf8mb3, whatever the server's character set is.
const INIT: &str = "\
SET collation_server = @@global.collation_server;
CREATE DATABASE IF NOT EXISTS shop;
CREATE USER IF NOT EXISTS app@'%';
GRANT ALL ON *.* TO app@'%' WITH GRANT OPTION;
";

/// The directory that was installed for this process. Each server gets a copy, which is ten times as fast.
static TEMPLATE: Mutex<Option<Template>> = Mutex::new(None);

struct Template {
    data: PathBuf,
    _dir: TempDir,
    _guard: OrphanGuard,
}

#[derive(Debug, thiserror::Error)]
pub enum MariadbError {
    #[error("{binary} is missing: install Debian's packages mariadb-server-core and mariadb-client-core", binary = binary.display())]
    NotInstalled { binary: &'static Path },
    #[error(transparent)]
    Process(#[from] PostgresError),
    #[error("{path}: {cause}", path = path.display())]
    File { path: PathBuf, cause: std::io::Error },
    #[error("MariaDB was not ready; its log:\n{log}")]
    NotReady { log: String },
}

/// Dropping it kills the server and removes its directory.
#[derive(Debug)]
pub struct MariadbServer {
    running: Option<(Child, OrphanGuard)>,
    dir: TempDir,
    port: u16,
    account: Account,
    settings: Vec<String>,
}

impl MariadbServer {
    /// A fresh server that accepts connections. `settings`: more flags, such as `--sync-binlog=0`.
    pub fn start(settings: &[&str]) -> Result<MariadbServer, MariadbError> {
        for binary in [&BINARIES.server, &BINARIES.install, &BINARIES.client] {
            if !binary.exists() {
                return Err(MariadbError::NotInstalled { binary });
            }
        }
        let account = Account::find()?;
        let dir = directory(account)?;
        copy(account, &template(account)?, &dir.path().join("data"))?;
        let init = dir.path().join("init.sql");
        fs::write(&init, INIT).map_err(|cause| MariadbError::File { path: init, cause })?;
        let settings = settings.iter().map(|setting| (*setting).to_owned()).collect();
        let mut server = MariadbServer { running: None, dir, port: free_port()?, account, settings };
        server.launch()?;
        Ok(server)
    }

    /// `mysql://app@127.0.0.1:PORT/shop`, without a password.
    pub fn url(&self) -> String {
        format!("mysql://app@127.0.0.1:{}/shop", self.port)
    }

    /// Leaves behind what `kill -9` does. Does nothing if it does not run.
    pub fn kill(&mut self) {
        if let Some((mut child, _guard)) = self.running.take() {
            child.kill().ok();
            child.wait().ok();
        }
    }

    /// Kills the server if it runs, and starts it on the same directory and port.
    pub fn restart(&mut self) -> Result<(), MariadbError> {
        self.kill();
        self.launch()
    }

    /// Runs statements with the `mariadb` client. Returns the rows as tab-separated fields.
    pub fn sql(&self, sql: &str) -> Result<String, MariadbError> {
        let mut command = Command::new(&BINARIES.client);
        command.args(["--no-defaults", "--host=127.0.0.1", "--user=app", "--skip-column-names", "--batch"]);
        command.arg(format!("--port={}", self.port)).arg("--execute").arg(sql).arg("shop");
        Ok(run(&BINARIES.client, command)?.trim_end().to_owned())
    }

    fn launch(&mut self) -> Result<(), MariadbError> {
        let at = |name: &str| self.dir.path().join(name).display().to_string();
        let mut command = self.account.command(&BINARIES.server, self.dir.path());
        command.args([
            "--no-defaults",
            "--bind-address=127.0.0.1",
            "--skip-name-resolve",
            "--innodb-buffer-pool-size=16M",
            "--character-set-server=utf8mb4",
        ]);
        command.arg(format!("--datadir={}", at("data"))).arg(format!("--socket={}", at("socket")));
        // A starting server deletes the temporary tables in its tmpdir, including those of other servers.
        command.arg(format!("--tmpdir={}", self.dir.path().display()));
        command.arg(format!("--pid-file={}", at("pid"))).arg(format!("--init-file={}", at("init.sql")));
        command.arg(format!("--port={}", self.port)).args(BINARIES.server_args);
        command.args(std::env::var_os("HANDFAST_TEST_MARIADB_OPTION")).args(&self.settings);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|cause| MariadbError::File { path: BINARIES.server.clone(), cause })?;
        let stderr = child.stderr.take().expect("the command above pipes it");
        let (log_sender, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                // The receiver is dropped once the server has started.
                log_sender.send(line).ok();
            }
        });
        let guard = OrphanGuard::of_server(self.dir.path(), child.id())?;
        self.running = Some((child, guard));
        let mut log = String::new();
        loop {
            match lines.recv_timeout(READY_WITHIN) {
                Ok(line) if line.contains(READY) => return Ok(()),
                Ok(line) => log = log + &line + "\n",
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    self.kill();
                    return Err(MariadbError::NotReady { log });
                }
            }
        }
    }
}

impl Drop for MariadbServer {
    fn drop(&mut self) {
        self.kill();
    }
}

fn directory(account: Account) -> Result<TempDir, MariadbError> {
    let made = tempfile::Builder::new().prefix("handfast-mariadb-").tempdir();
    let dir = made.map_err(|cause| MariadbError::File { path: std::env::temp_dir(), cause })?;
    account.own(dir.path())?;
    Ok(dir)
}

fn template(account: Account) -> Result<PathBuf, MariadbError> {
    // Held while it is installed: other threads wait for the result.
    let mut template = TEMPLATE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(template) = template.as_ref() {
        return Ok(template.data.clone());
    }
    let dir = directory(account)?;
    let guard = OrphanGuard::of_directory(dir.path())?;
    let data = dir.path().join("data");
    let mut install = account.command(&BINARIES.install, dir.path());
    install.arg("--no-defaults").args(BINARIES.install_args).arg(format!("--datadir={}", data.display()));
    install.arg(format!("--tmpdir={}", dir.path().display()));
    run(&BINARIES.install, install)?;
    *template = Some(Template { data: data.clone(), _dir: dir, _guard: guard });
    Ok(data)
}
