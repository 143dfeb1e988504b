//! TLS certificates and keys as openssl creates them and editors save them, with curl as the client.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::harness::{Guarded, Run, guarded, handfast, ready_line, until};

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

/// A directory with a CA (`ca`), and optionally a server that runs in it.
pub struct TlsFixture {
    server: Option<(Guarded, String)>,
    pub directory: TempDir,
}

impl TlsFixture {
    pub fn new() -> TlsFixture {
        let fixture = TlsFixture { directory: tempfile::tempdir().unwrap(), server: None };
        fixture.shell(&format!("openssl req -x509 {NEW_KEY} -keyout ca.key -out ca.pem -subj /CN=Authority"));
        fixture
    }

    pub fn shell(&self, script: &str) -> String {
        Run::of(Command::new("bash").args(["-ec", script]).current_dir(&self.directory)).done().to_owned()
    }

    /// Makes `NAME.pem` and `NAME.key`. Without an extension, OpenSSL before 3.2 makes version 1.
    pub fn issue(&self, name: &str, subject: &str, issuer: &str, extension: &str) {
        let extension = if extension.is_empty() { String::new() } else { format!("-extfile <(echo '{extension}')") };
        self.shell(&format!(
            "openssl req {NEW_KEY} -keyout {name}.key -utf8 -multivalue-rdn -subj '{subject}' |
             openssl x509 -req -CA {issuer}.pem -CAkey {issuer}.key -out {name}.pem {extension}"
        ));
    }

    /// Starts a server in place of the last one. The error is its log if it ends.
    fn serve(&mut self, flags: &str) -> Result<(), String> {
        self.server = None;
        let mut command = handfast(&["serve", "--listen", "127.0.0.1:0", "--data", "data"]);
        command.args(flags.split(' ')).current_dir(&self.directory).stdout(Stdio::piped());
        let mut server = command.stderr(File::create(self.directory.path().join("log")).unwrap()).spawn().unwrap();
        let Some(address) = ready_line(&mut server) else {
            server.wait().unwrap();
            return Err(self.log());
        };
        self.server = Some((guarded(server), address));
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    fn address(&self) -> &str {
        &self.server.as_ref().unwrap().1
    }

    fn run(&self, args: &[&str]) -> Run {
        Run::of(handfast(args).env("HANDFAST_SERVER", format!("http://{}", self.address())))
    }

    /// The status of a request for this host and path; `000` if curl fails.
    fn status(&self, target: &str, flags: &str) -> String {
        self.shell(&format!(
            "status=$(curl -s --noproxy '*' -o answer -w '%{{http_code}}' --cacert ca.pem --connect-to ::{} {flags} \
             https://{target}) && echo -n $status || echo -n 000",
            self.address()
        ))
    }
}

#[test]
fn certificate_files_work_in_any_order_and_encoding() {
    let mut fixture = TlsFixture::new();
    fixture.issue("middle", "/CN=Intermediate", "ca", "basicConstraints=CA:TRUE");
    fixture.issue("own", "/CN=Shop", "middle", "subjectAltName=DNS:*.shop.example");
    fixture.issue("old", "/CN=queue.shop.example", "ca", "");
    fixture.shell(
        r"cat ca.pem middle.pem own.pem >reversed.pem
          for file in own.pem middle.pem own.key; do printf '\xef\xbb\xbf'; sed 's/$/\r/' $file; done >windows.pem
          iconv -f UTF-8 -t UTF-16 windows.pem >utf16.pem
          { head -c -1 own.pem; sed '2,$s/^/  /' middle.pem; } >pasted.pem
          openssl x509 -in old.pem -outform DER -out old.der
          openssl pkey -in old.key -outform DER -out old-key.der",
    );
    let pairs = [
        ("reversed.pem", "own.key"),
        ("windows.pem", "windows.pem"),
        ("utf16.pem", "utf16.pem"),
        ("pasted.pem", "own.key"),
        ("old.der", "old-key.der"),
    ];
    for (certificate, key) in pairs {
        fixture
            .serve(&format!("--certificate {certificate} --certificate-key {key} --client-ca {certificate}"))
            .unwrap();
        assert_eq!(fixture.status("queue.shop.example/v1/queues", ""), "200", "{certificate}: {}", fixture.log());
        assert_eq!(fixture.status("a.queue.shop.example/v1/queues", "--insecure"), "403", "{certificate}");
    }
}

#[test]
fn an_unusable_certificate_or_key_is_refused_with_its_cause() {
    let mut fixture = TlsFixture::new();
    fixture.issue("own", "/CN=localhost", "ca", "subjectAltName=DNS:localhost");
    fixture.shell(
        "openssl pkcs8 -topk8 -in own.key -out pkcs8.key -passout pass:example
         openssl pkcs8 -topk8 -in own.key -out pkcs8.der -outform DER -passout pass:example
         openssl ec -in own.key -aes128 -out legacy.key -passout pass:example
         openssl pkcs12 -export -in own.pem -inkey own.key -out own.pfx -passout pass:example
         openssl genpkey -algorithm ed448 -out ed448.key",
    );
    let refusals = [
        ("own.pem", "pkcs8.key", "pkcs8.key is encrypted with a passphrase"),
        ("own.pem", "pkcs8.der", "pkcs8.der is encrypted with a passphrase"),
        ("own.pem", "legacy.key", "legacy.key is encrypted with a passphrase"),
        ("own.pfx", "own.key", "own.pfx is a PKCS #12"),
        ("own.pem", "ed448.key", "unsupported type"),
        ("own.pem", "ca.key", "ca.key does not match any certificate in own.pem"),
        ("own.key", "own.pem", "own.pem has no private key"),
        ("own.pem", "missing.key", "missing.key cannot be read: No such file"),
        ("own.pem", "own.key --client-ca ca.key", "ca.key has no certificate"),
    ];
    for (certificate, key, cause) in refusals {
        let log = fixture.serve(&format!("--certificate {certificate} --certificate-key {key}")).unwrap_err();
        assert!(log.contains(cause), "{cause}: {log}");
    }
}

#[test]
fn a_client_explains_a_server_certificate_of_version_1() {
    let mut fixture = TlsFixture::new();
    fixture.issue("old", "/CN=127.0.0.1", "ca", "");
    fixture.serve("--certificate old.pem --certificate-key old.key").unwrap();
    let mut command = handfast(&["queue", "list", "--server", &format!("https://{}", fixture.address())]);
    let listed = Run::of(command.env("SSL_CERT_FILE", fixture.directory.path().join("ca.pem")));
    let is_old = fixture.shell("openssl x509 -in old.pem -noout -text").contains("Version: 1");
    let cause = if is_old { "-extfile <(echo subjectAltName=" } else { "not valid for name" };
    assert!(listed.code != Some(0) && listed.stderr.contains(cause), "{listed:?}");
}

fn fixture_with_clients() -> TlsFixture {
    let mut fixture = TlsFixture::new();
    fixture.issue("own", "/CN=localhost", "ca", "subjectAltName=DNS:localhost");
    fixture.serve("--certificate own.pem --certificate-key own.key --client-ca ca.pem").unwrap();
    fixture.run(&["user", "add", "shop"]).done();
    fixture
}

#[test]
fn a_subject_is_taken_in_each_form_that_openssl_prints() {
    let fixture = fixture_with_clients();
    let subject = r#"/DC=example/C=DE/ST=Köln/O=Müller, "Söhne" \+ Co €/OU=a\/b+UID=7/GN=Ann/SN=Lee/CN=#till/emailAddress=a@b.example"#;
    fixture.issue("till", subject, "ca", "extendedKeyUsage=clientAuth");
    let status = || fixture.status("localhost/v1/queues", "--cert till.pem --key till.key");
    for form in ["oneline", "RFC2253", "compat", "multiline", "oneline,-esc_msb", "oneline,-space_eq", "RFC2253,oid"] {
        let printed = fixture.shell(&format!("openssl x509 -noout -subject -nameopt {form} -in till.pem"));
        fixture.run(&["user", "certificate", "shop", &printed]).ok();
        assert_eq!(status(), "200", "{printed}{}", fixture.shell("cat answer"));
        fixture.run(&["user", "certificate", "shop", &printed, "--remove"]).ok();
        assert_eq!(status(), "401", "{printed}");
    }
    for (subject, cause) in
        [("CN=till, O=Shop", "'O=Shop,CN=till' or 'CN=till,O=Shop'"), ("till", "not a certificate subject")]
    {
        let refused = fixture.run(&["user", "certificate", "shop", subject]);
        assert!(refused.refused(2).contains(cause), "{}", refused.stderr);
    }
}

#[test]
fn s40_the_authority_of_clients_is_replaced_without_a_restart() {
    let fixture = fixture_with_clients();
    fixture.shell(&format!("openssl req -x509 {NEW_KEY} -keyout next.key -out next.pem -subj /CN=Next"));
    fixture.issue("old", "/CN=till", "ca", "extendedKeyUsage=clientAuth");
    fixture.issue("new", "/CN=till", "next", "extendedKeyUsage=clientAuth");
    fixture.run(&["user", "certificate", "shop", "CN=till"]).ok();
    let status = |name: &str| {
        fixture.status("localhost/v1/queues", &format!("--cacert first.pem --cert {name}.pem --key {name}.key"))
    };
    fixture.shell("cp ca.pem first.pem; echo >ca.pem");
    until("the empty file is reported", || {
        assert_eq!(["old", "new"].map(status), ["200", "000"]);
        fixture.log().contains("its earlier content stays in use")
    });
    fixture.shell("cp next.pem ca.pem");
    until("the new authority is trusted", || status("new") == "200");
    assert_eq!(status("old"), "000");
}

#[test]
fn a_failed_handshake_is_logged_once_with_its_cause() {
    let fixture = fixture_with_clients();
    fixture.shell(&format!("openssl req -x509 {NEW_KEY} -keyout other.key -out other.pem -subj /CN=Other"));
    fixture.issue("till", "/CN=till", "other", "extendedKeyUsage=clientAuth");
    fixture.run(&["user", "certificate", "shop", "CN=till"]).ok();
    assert_eq!(fixture.status("localhost/v1/queues?limit=[1-20]", "--cert till.pem --key till.key"), "000");
    assert_eq!(fixture.status("localhost/health", "--cacert other.pem"), "000");
    until("the log has the last cause", || {
        fixture.log().contains("the client does not accept the server's certificate")
    });
    let lines = fixture.log().matches("no authority in --client-ca has signed the client's certificate").count();
    assert!((1..20).contains(&lines), "{}", fixture.log());
}

#[test]
fn a_refusal_reaches_a_client_that_is_still_sending() {
    let fixture = fixture_with_clients();
    let key = fixture.run(&["user", "key", "shop", "--output", "json"]).json()["key"].as_str().unwrap().to_owned();
    fixture.run(&["queue", "create", "orders"]).ok();
    fixture.run(&["queue", "grant", "orders", "shop", "WriteMessage"]).ok();
    fixture.shell("echo 1 >small; head -c 6000000 /dev/zero >large");
    for protocol in ["--http2", "--http1.1 -H Expect:"] {
        for (key, body, status) in [("wrong", "small", "401"), ("wrong", "large", "401"), (&key, "large", "413")] {
            let flags = format!("{protocol} --oauth2-bearer {key} --data-binary @{body}");
            for _ in 0..5 {
                assert_eq!(fixture.status("localhost/v1/queues/orders/messages", &flags), status, "{protocol} {body}");
            }
        }
    }
}
