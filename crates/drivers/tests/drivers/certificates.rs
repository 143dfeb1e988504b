//! Generates test certificates and revocation lists with `openssl`.

use std::fs;
use std::process::Command;

use handfast_temp_postgres::Account;
use tempfile::TempDir;

const NEW_KEY: &str = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";

/// Has the authorities `ca` and `other`. A name stands for the files `NAME.pem` and `NAME.key`.
pub struct Certificates(TempDir);

impl Certificates {
    pub fn new() -> Certificates {
        let certificates = Certificates(TempDir::new().unwrap());
        Account::find().unwrap().own(certificates.0.path()).unwrap();
        certificates.self_signed("ca", "ca");
        // Only the signature tells it from the first one.
        certificates.self_signed("other", "ca");
        certificates
    }

    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    /// Puts the directory in place of each `@`.
    pub fn expand(&self, text: &str) -> String {
        text.replace('@', &self.path(""))
    }

    pub fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), self.expand(text)).unwrap();
    }

    pub fn self_signed(&self, name: &str, common_name: &str) {
        self.openssl(&format!("req -x509 {NEW_KEY} -subj /CN={common_name} -keyout {name}.key -out {name}.pem"));
    }

    /// Without extensions, OpenSSL before 3.2 makes version 1.
    pub fn issue(&self, name: &str, common_name: &str, issuer: &str, days: i32, extensions: &str) {
        self.openssl(&format!("req -new {NEW_KEY} -subj /CN={common_name} -keyout {name}.key -out request"));
        self.write("extensions", extensions);
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        let by = format!("-CA {issuer}.pem -CAkey {issuer}.key -CAcreateserial");
        self.openssl(&format!("x509 -req -in request {by} -days {days} {extensions} -out {name}.pem"));
    }

    /// Makes `file`, a list of the issuer with these certificates.
    pub fn revocation_list(&self, file: &str, issuer: &str, revoked: &[&str]) {
        self.write("index", "");
        self.write("ca.cnf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=2\n");
        let ca = format!("ca -config ca.cnf -cert {issuer}.pem -keyfile {issuer}.key");
        revoked.iter().for_each(|name| self.openssl(&format!("{ca} -revoke {name}.pem")));
        self.openssl(&format!("{ca} -gencrl -out {file}"));
    }

    /// Makes `server.pem` and `server.key`, for the user of the database server. The first name has the key.
    pub fn serve(&self, chain: &[&str]) {
        let pem = |name: &&str| fs::read_to_string(self.path(&format!("{name}.pem"))).unwrap();
        self.write("server.pem", &chain.iter().map(pem).collect::<String>());
        fs::copy(self.path(&format!("{}.key", chain[0])), self.path("server.key")).unwrap();
        for file in ["server.pem", "server.key", "ca.pem"] {
            Account::find().unwrap().own(self.path(file).as_ref()).unwrap();
        }
    }

    pub fn openssl(&self, arguments: &str) {
        let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    }
}
