//! One RabbitMQ node with a user, a virtual host, a TLS port and the queues of the tests.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::peer::Peer;
use super::{PASSWORD, USER, keys};
use crate::harness::rabbitmq::{Nodes, installation};
use crate::harness::{Run, free_port};

const NODE: &str = "broker@localhost";
const VIRTUAL_HOST: &str = "retail";
pub const MESSAGE_BYTES_MAX: usize = 200_000;

#[derive(Debug)]
pub struct Rabbitmq {
    nodes: Nodes,
    pub port: u16,
    pub tls_port: u16,
}

/// `full` takes one message. The exchange `unbound` has no queue, and `events` passes `order.#` to `in`.
fn definitions() -> Value {
    let queue = |name: &str, arguments: Value| {
        json!({
            "vhost": VIRTUAL_HOST, "name": name, "durable": true, "auto_delete": false, "arguments": arguments,
        })
    };
    let allowed = "^(?!secret$)";
    json!({
        "vhosts": [{"name": VIRTUAL_HOST}],
        "users": [{"name": USER, "password": PASSWORD, "tags": []}],
        "permissions": [{"vhost": VIRTUAL_HOST, "user": USER, "configure": "", "write": ".*", "read": allowed}],
        "exchanges": [
            {"vhost": VIRTUAL_HOST, "name": "unbound", "type": "fanout", "durable": true},
            {"vhost": VIRTUAL_HOST, "name": "events", "type": "topic", "durable": true},
        ],
        "bindings": [{
            "vhost": VIRTUAL_HOST, "source": "events", "routing_key": "order.#", "arguments": {},
            "destination": "in", "destination_type": "queue",
        }],
        "queues": [
            queue("out", json!({})),
            queue("in", json!({})),
            queue("stream", json!({"x-queue-type": "stream"})),
            queue("full", json!({"x-max-length": 1, "x-overflow": "reject-publish"})),
            queue("quorum", json!({"x-queue-type": "quorum"})),
            queue("single", json!({"x-queue-type": "quorum", "x-single-active-consumer": true})),
            queue("secret", json!({})),
        ],
    })
}

impl Rabbitmq {
    /// Returns `None` on a machine that cannot install it.
    pub fn start() -> Option<Rabbitmq> {
        let (mut nodes, port, tls_port) = (Nodes::new(&installation()?), free_port(), free_port());
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let write = |name: &str, text: String| {
            std::fs::write(nodes.path(name), text).unwrap();
            nodes.path(name).display().to_string()
        };
        let config = format!(
            "listeners.ssl.1 = 127.0.0.1:{tls_port}\nssl_options.certfile = {}\nssl_options.keyfile = {}\n\
             ssl_options.verify = verify_none\nssl_options.fail_if_no_peer_cert = false\n\
             definitions.import_backend = local_filesystem\ndefinitions.local.path = {}\n\
             max_message_size = {MESSAGE_BYTES_MAX}\n",
            write("certificate.pem", certified.cert.pem()),
            write("key.pem", certified.signing_key.serialize_pem()),
            write("definitions.json", definitions().to_string()),
        );
        nodes.start(NODE, port, &config);
        Some(Rabbitmq { nodes, port, tls_port })
    }

    pub fn peer(&self) -> Peer {
        Peer { port: self.port, hostname: "vhost:retail" }
    }

    /// The keys of a section for this address.
    pub fn keys(&self, address: &str) -> String {
        keys("amqp", &format!("127.0.0.1:{}/{VIRTUAL_HOST}", self.port), address)
    }

    /// Like [`Self::keys`] with TLS, but without a `ca_file`.
    pub fn untrusted_keys(&self, address: &str) -> String {
        keys("amqps", &format!("127.0.0.1:{}/{VIRTUAL_HOST}", self.tls_port), address)
    }

    pub fn tls_keys(&self, address: &str) -> String {
        format!("{}ca_file = '{}'\n", self.untrusted_keys(address), self.nodes.path("certificate.pem").display())
    }

    /// Publishes a message with AMQP 0-9-1. `properties` are encoded, from their flags on.
    pub fn publish_0_9_1(&self, queue: &str, properties: &[u8], body: &str) {
        let mut socket = &TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let short = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
        let frame = |kind: u8, channel: u8, parts: &[&[u8]]| {
            let size = u32::try_from(parts.concat().len()).unwrap().to_be_bytes();
            [&[kind, 0, channel][..], &size, &parts.concat(), &[0xce]].concat()
        };
        let login = short(&format!("\0{USER}\0{PASSWORD}"));
        let start_ok = frame(1, 0, &[&[0, 10, 0, 11, 0, 0, 0, 0], &short("PLAIN"), &[0; 3], &login, &short("en_US")]);
        let tune_ok = frame(1, 0, &[&[0, 10, 0, 31, 0, 1, 0, 2, 0, 0, 0, 0]]);
        let open = frame(1, 0, &[&[0, 10, 0, 40], &short(VIRTUAL_HOST), &[0, 0]]);
        let (channel, confirm) = (frame(1, 1, &[&[0, 20, 0, 10, 0]]), frame(1, 1, &[&[0, 85, 0, 10, 0]]));
        let publish = [
            frame(1, 1, &[&[0, 60, 0, 40, 0, 0, 0], &short(queue), &[0]]),
            frame(2, 1, &[&[0, 60, 0, 0], &(body.len() as u64).to_be_bytes(), properties]),
            frame(3, 1, &[body.as_bytes()]),
        ];
        let header = b"AMQP\0\0\x09\x01".to_vec();
        for request in [header, start_ok, [tune_ok, open].concat(), channel, confirm, publish.concat()] {
            socket.write_all(&request).unwrap();
            let mut head = [0; 7];
            socket.read_exact(&mut head).unwrap();
            socket.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[5], head[6]])) + 1]).unwrap();
        }
    }

    /// Runs `rabbitmqctl`.
    pub fn control(&self, args: &[&str]) {
        Run::of(self.nodes.command("rabbitmqctl").args(["--node", NODE]).args(args)).done();
    }
}
