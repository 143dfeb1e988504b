//! Starts the server that `HANDFAST_PROGRAM` names.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::certificates::Certificates;

/// Dropping it kills the server.
pub struct Server {
    process: Child,
    /// An `https://` URL with the fingerprint of the CA.
    pub url: String,
    pub plain_url: String,
    /// Has the certificate for 127.0.0.1 in `server.pem`, which databases use too.
    #[cfg_attr(not(all(feature = "aws-lc-rs", feature = "databases")), expect(dead_code))]
    pub files: Certificates,
}

impl Server {
    pub fn start() -> Server {
        let files = Certificates::new();
        files.issue("host", "host", "ca", 2, "subjectAltName=IP:127.0.0.1");
        files.serve(&["host", "ca"]);
        let digest = "openssl x509 -in ca.pem -noout -pubkey | openssl pkey -pubin -outform der | sha256sum";
        let digest = Command::new("sh").args(["-c", digest]).current_dir(files.path("")).output().unwrap().stdout;
        let fingerprint = str::from_utf8(&digest[..64]).unwrap();

        let process = spawn(&files, "127.0.0.1:0");
        let mut server = Server { process, url: String::new(), plain_url: String::new(), files };
        let address = server.await_address();
        server.url = format!("https://{address}#sha256:{fingerprint}");
        server.plain_url = format!("http://{address}");
        server
    }

    /// Kills the server, and starts it with the same data and address.
    #[cfg(all(feature = "aws-lc-rs", feature = "databases"))]
    pub fn restart(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        self.process = spawn(&self.files, self.plain_url.trim_start_matches("http://"));
        self.await_address();
    }

    fn await_address(&mut self) -> String {
        let mut ready = String::new();
        BufReader::new(self.process.stdout.as_mut().unwrap()).read_line(&mut ready).unwrap();
        ready.split_whitespace().find_map(|word| word.strip_prefix("http://")).expect(&ready).to_owned()
    }
}

fn spawn(files: &Certificates, address: &str) -> Child {
    Command::new(std::env::var("HANDFAST_PROGRAM").unwrap())
        .args(["serve", "--data", "data", "--listen", address])
        .args(["--certificate", "server.pem", "--certificate-key", "server.key"])
        .current_dir(files.path(""))
        .env("RUST_LOG", "warn")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
