//! Requests through a company's proxy. The targets listen on loopback and are addressed as 0.0.0.0, which Linux routes
//! there, while Handfast treats it as a remote host.

use std::io::{BufRead, BufReader, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;

use crate::connectors::shop::{Answer, Shop, accept_all};
use crate::connectors::support::{Trigger, dead_letters, drain, length, orders};
use crate::connectors::webhook::webhook;
use crate::harness::{Program, Run, Server};

/// A proxy that opens tunnels to ports on loopback, for the user `corp\ann` with the password `hunter2`.
pub struct Proxy {
    port: u16,
    password: tempfile::NamedTempFile,
    /// The `HOST:PORT` of each tunnel that it has opened.
    tunnels: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    /// It listens until the tests end.
    pub fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, password) = (listener.local_addr().unwrap().port(), tempfile::NamedTempFile::new().unwrap());
        let proxy = Proxy { port, password, tunnels: Arc::default() };
        proxy.give_password("\u{feff}hunter2\r\n");
        let tunnels = Arc::clone(&proxy.tunnels);
        let accept = move |client| {
            let tunnels = Arc::clone(&tunnels);
            std::thread::spawn(move || tunnel(&client, &tunnels));
        };
        std::thread::spawn(move || listener.incoming().flatten().for_each(accept));
        proxy
    }

    /// Writes the file from which Handfast reads the password.
    fn give_password(&self, text: &str) {
        std::fs::write(self.password.path(), text).unwrap();
    }

    pub fn variables(&self) -> [(String, String); 2] {
        [
            ("HANDFAST_OUTBOUND_PROXY".to_owned(), format!("http://corp%5Cann@127.0.0.1:{}", self.port)),
            ("HANDFAST_OUTBOUND_PROXY_PASSWORD_FILE".to_owned(), self.password.path().display().to_string()),
        ]
    }

    pub fn tunnels(&self) -> Vec<String> {
        self.tunnels.lock().unwrap().clone()
    }
}

fn tunnel(mut client: &TcpStream, tunnels: &Mutex<Vec<String>>) -> Option<()> {
    let head: Vec<_> =
        BufReader::new(client).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let address = head.first()?.strip_prefix("CONNECT ")?.strip_suffix(" HTTP/1.1")?;
    if !head.contains(&format!("Proxy-Authorization: Basic {}", BASE64_STANDARD.encode(r"corp\ann:hunter2"))) {
        return client.write_all(b"HTTP/1.1 407 \r\n\r\n").ok();
    }
    let target = &TcpStream::connect(("127.0.0.1", address.rsplit_once(':')?.1.parse().ok()?)).ok()?;
    tunnels.lock().unwrap().push(address.to_owned());
    client.write_all(b"HTTP/1.1 200 \r\n\r\n").ok()?;
    let pass = |mut from: &TcpStream, mut to: &TcpStream| {
        copy(&mut from, &mut to).ok();
        to.shutdown(Shutdown::Write).ok()
    };
    std::thread::scope(|threads| {
        threads.spawn(|| pass(client, target));
        pass(target, client)
    })
}

/// Returns a TLS configuration for 0.0.0.0, and its certificate in PEM.
fn certified() -> (Arc<ServerConfig>, String) {
    let made = rcgen::generate_simple_self_signed(["0.0.0.0".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(handfast_tls::provider()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key).unwrap();
    (Arc::new(config), made.cert.pem())
}

#[test]
fn a_webhook_and_its_spans_wait_for_the_proxy_and_keep_its_password_to_themselves() {
    let (server, proxy, (tls, ca)) = (orders("1", &["tea", "milk"]), Proxy::start(), certified());
    let (shop, collector) = (Shop::start_at(0, Some(tls), accept_all), Shop::start(accept_all));
    let [to_shop, to_collector] = [shop.port, collector.port].map(|port| format!("0.0.0.0:{port}"));
    std::fs::write(server.path("ca.pem"), ca).unwrap();
    let mut command = webhook(&server, &format!("https://{to_shop}/hook"), "ca_file = 'ca.pem'");
    command.envs(proxy.variables()).env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{to_collector}"));

    proxy.give_password("hunter3");
    let mut running = Trigger::start(command.env("RUST_LOG", "trace"));
    running.until_logged("407 Proxy Authentication Required");
    assert_eq!(shop.count(), 0);
    proxy.give_password("hunter2");
    running.until("the queue is empty", || length(&server, "orders") == 0);
    let log = running.terminate();

    assert_eq!((shop.bodies(), dead_letters(&server)), (vec!["tea".to_owned(), "milk".to_owned()], vec![]));
    assert_eq!(proxy.tunnels().iter().filter(|address| **address == to_shop).count(), 1);
    assert!(proxy.tunnels().contains(&to_collector), "{log}");
    assert!(!log.contains("hunter") && !log.contains(&BASE64_STANDARD.encode(r"corp\ann:")), "{log}");
}

#[test]
fn only_the_explicit_setting_changes_a_route_and_the_target_gets_the_same_request() {
    let (server, proxy, shop) = (orders("1", &[]), Proxy::start(), Shop::start(accept_all));
    let remote = format!("http://0.0.0.0:{}", shop.port);
    let usual = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY"]
        .map(|name| (name.to_owned(), format!("http://corp%5Cann:hunter2@127.0.0.1:{}", proxy.port)));
    let tunnels_after = |url: &str, variables: &[(String, String)], flags: &[&str]| {
        server.run(&["send", "orders", "tea"]).ok();
        let mut command = webhook(&server, url, "");
        command.envs(variables.iter().cloned()).args(flags);
        assert_eq!(drain(command)["committed"], 1);
        proxy.tunnels().len()
    };
    assert_eq!(tunnels_after(&remote, &usual, &[]), 0);
    assert_eq!(tunnels_after(&remote, &proxy.variables(), &["--no-proxy", "shop.example,0.0.0.0/8"]), 0);
    assert_eq!(tunnels_after(&shop.url(), &proxy.variables(), &[]), 0);
    assert_eq!(tunnels_after(&remote, &proxy.variables(), &["--no-proxy", "shop.example"]), 1);
    let mut requests = shop.requests();
    requests.iter_mut().for_each(|request| request.head.retain(|line| !line.starts_with("idempotency-key")));
    assert_eq!(requests[3].head, requests[0].head);

    let refused = Run::of(webhook(&server, &remote, "").args(["--outbound-proxy", &usual[0].1]));
    assert!(refused.refused(2).contains("password-file") && !refused.stderr.contains("hunter2"), "{refused:?}");
}

#[test]
fn s4_a_server_reaches_providers_and_participants_and_sends_no_key_through_a_plain_tunnel() {
    let (proxy, (tls, ca), secrets) = (Proxy::start(), certified(), tempfile::tempdir().unwrap());
    let refuse = |_: &_, _| Answer::Status(418, String::new());
    let (participant, provider) = (Shop::start(refuse), Shop::start_at(0, Some(tls), refuse));
    let [to_participant, to_provider] = [participant.port, provider.port].map(|port| format!("0.0.0.0:{port}"));
    std::fs::write(secrets.path().join("remote"), format!("http://:s3cret@{to_participant}")).unwrap();
    std::fs::write(secrets.path().join("local"), format!("http://:s3cret@127.0.0.1:{}", participant.port)).unwrap();
    let mut variables = proxy.variables().to_vec();
    variables.push(("HANDFAST_SECRETS".to_owned(), secrets.path().display().to_string()));
    let server = Server::start_program(Program { variables, ..Program::with(&[]) });
    std::fs::write(server.path("ca.pem"), ca).unwrap();

    for line in [
        format!("resource add remote --participant http://{to_participant}"),
        format!("resource add local --participant {}", participant.url()),
        format!("issuer add staff https://{to_provider} --audience handfast --ca ca.pem"),
    ] {
        let run = server.run_line(&line);
        assert!(format!("{}{}", run.text(), run.stderr).contains("418"), "{run:?}");
    }
    let mut tunnels = proxy.tunnels();
    tunnels.dedup();
    assert_eq!(tunnels, [to_participant, to_provider]);
    let requests = participant.requests();
    let mut keys: Vec<_> = requests.iter().map(|request| request.header("authorization")).collect();
    keys.dedup();
    assert_eq!(keys, [None, Some("Bearer s3cret")]);
}
