//! A thread that crashes a database for `--crash-database`. The command creates a file and waits until the thread has
//! crashed the database and removed the file.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use handfast_temp_postgres::PostgresServer;

pub struct DatabaseCrasher {
    url: String,
    command: String,
    ended: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl DatabaseCrasher {
    pub fn new(server: PostgresServer, crash: impl Fn(&mut PostgresServer) + Send + 'static) -> DatabaseCrasher {
        DatabaseCrasher::at(server.url(), server, crash)
    }

    /// `url` leads to the server.
    pub fn at<S: Send + 'static>(url: String, server: S, crash: impl Fn(&mut S) + Send + 'static) -> DatabaseCrasher {
        let dir = tempfile::tempdir().unwrap();
        let asked: PathBuf = dir.path().join("asked");
        let command = format!(
            "touch '{0}'; while [ -e '{0}' ]; do sleep 0.01; done; test -d '{1}'",
            asked.display(),
            dir.path().display()
        );
        let ended = Arc::new(AtomicBool::new(false));
        let has_ended = Arc::clone(&ended);
        let thread = thread::spawn(move || {
            // If the database does not start again, the panic removes the directory, and the command fails.
            let (mut server, _dir) = (server, dir);
            while !has_ended.load(Ordering::Relaxed) {
                if asked.exists() {
                    crash(&mut server);
                    std::fs::remove_file(&asked).unwrap();
                }
                thread::sleep(Duration::from_millis(5));
            }
        });
        DatabaseCrasher { url, command, ended, thread: Some(thread) }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn command(&self) -> &str {
        &self.command
    }
}

impl Drop for DatabaseCrasher {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}
