//! A private SMTP server with one user, `help`. `smtp_server.py` has its answers.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::{PASSWORD, write_certificate};
use crate::harness::{Guarded, free_port, guarded};

#[derive(Debug)]
pub struct Aiosmtpd {
    /// The port that requires STARTTLS.
    pub port: u16,
    pub tls_port: u16,
    process: Option<Guarded>,
    directory: TempDir,
}

impl Aiosmtpd {
    pub fn start() -> Aiosmtpd {
        let directory = tempfile::tempdir().unwrap();
        write_certificate(directory.path());
        let mut server = Aiosmtpd { port: free_port(), tls_port: free_port(), process: None, directory };
        server.start_again();
        server
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn start_again(&mut self) {
        // Debian's packages are installed for this interpreter, which may not be the first in PATH.
        let mut command = Command::new("/usr/bin/python3");
        command.args([
            "-c",
            include_str!("smtp_server.py"),
            PASSWORD,
            &self.port.to_string(),
            &self.tls_port.to_string(),
        ]);
        command.current_dir(self.directory.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let log = File::create(self.path("log")).unwrap();
        let process = self.process.insert(guarded(command.stderr(log).spawn().unwrap()));
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n", "{}", std::fs::read_to_string(self.path("log")).unwrap());
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// The recipients, the decoded headers and the text of each accepted mail.
    pub fn mails(&self) -> Vec<Value> {
        let text = std::fs::read_to_string(self.path("mails.jsonl")).unwrap_or_default();
        let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        complete.map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}
