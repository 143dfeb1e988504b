//! Three RabbitMQ nodes on loopback with one quorum queue, and a publisher that speaks just enough AMQP 0-9-1.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::harness::{Run, free_port};

const NODES: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];
const QUEUE: &str = "bench";
const STARTS_WITHIN: Duration = Duration::from_secs(600);

/// Dropping it kills its processes.
pub struct Rabbitmq {
    prefix: PathBuf,
    directory: TempDir,
    epmd_port: u16,
    /// The AMQP port of each node.
    ports: [u16; 3],
    /// Each leads a process group.
    processes: Vec<Child>,
}

impl Rabbitmq {
    /// `prefix` is a conda environment with `rabbitmq-server`. The first node leads the queue.
    pub async fn start(prefix: &Path) -> Rabbitmq {
        let mut cluster = Rabbitmq {
            prefix: prefix.to_owned(),
            directory: tempfile::tempdir().unwrap(),
            epmd_port: free_port(),
            ports: NODES.map(|_| free_port()),
            processes: Vec::new(),
        };
        cluster.spawn(&mut cluster.command("epmd"), "epmd");
        for (node, port) in NODES.into_iter().zip(cluster.ports) {
            cluster.start_node(node, port).await;
        }
        let queue = [
            &[0, 0][..],
            &short(QUEUE),
            &[DURABLE],
            &long(&[short("x-queue-type"), b"S".to_vec(), long(b"quorum")].concat()),
        ];
        Connection::open(cluster.ports[0]).await.call(1, QUEUE_DECLARE, &queue.concat()).await;
        let status = ["--node", NODES[0], "quorum_status", QUEUE, "--formatter", "json"];
        let replicas = Run::of(cluster.command("rabbitmq-queues").args(status)).json();
        assert_eq!(replicas.as_array().unwrap().len(), NODES.len(), "{replicas:#}");
        cluster
    }

    async fn start_node(&mut self, node: &str, port: u16) {
        let config = self.directory.path().join(format!("{node}.conf"));
        let peers =
            (1..).zip(NODES).map(|(at, node)| format!("cluster_formation.classic_config.nodes.{at} = {node}\n"));
        let text = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\ndistribution.listener.interface = 127.0.0.1\n\
             cluster_formation.peer_discovery_backend = classic_config\n{}",
            peers.collect::<String>()
        );
        std::fs::write(&config, text).unwrap();
        let mut command = self.command("rabbitmq-server");
        command.env("RABBITMQ_NODENAME", node).env("RABBITMQ_CONFIG_FILE", config);
        self.spawn(command.env("RABBITMQ_DIST_PORT", free_port().to_string()), node);
        let began = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).await.is_err() {
            let is_starting = self.processes.last_mut().unwrap().try_wait().unwrap().is_none();
            let output = std::fs::read_to_string(self.output(node)).unwrap();
            assert!(is_starting && began.elapsed() < STARTS_WITHIN, "{node} does not start: {output}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// A program of the environment that keeps its files in our directory, and listens on loopback only.
    fn command(&self, program: &str) -> Command {
        let (bin, directory) = (self.prefix.join("bin"), self.directory.path());
        let mut command = Command::new(bin.join(program));
        command.env_clear().env("PATH", format!("{}:/usr/bin:/bin", bin.display())).env("LANG", "C.UTF-8");
        command.env("ERL_EPMD_ADDRESS", "127.0.0.1").env("ERL_EPMD_PORT", self.epmd_port.to_string());
        command.env("ERL_AFLAGS", "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false");
        command.env("HOME", directory).env("RABBITMQ_MNESIA_BASE", directory).env("RABBITMQ_LOG_BASE", directory);
        command.env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("plugins")).stdin(Stdio::null());
        command
    }

    fn spawn(&mut self, command: &mut Command, name: &str) {
        let output = File::create(self.output(name)).unwrap();
        let command = command.stdout(output.try_clone().unwrap()).stderr(output).process_group(0);
        self.processes.push(command.spawn().unwrap());
    }

    fn output(&self, name: &str) -> PathBuf {
        self.directory.path().join(format!("{name}.out"))
    }

    /// Publishes persistent messages at the queue's leader, with `window` unconfirmed ones on each connection. Returns
    /// the confirms per second after a warm-up of one second, as `handfast bench send` counts them.
    pub async fn publish(&self, connections: usize, window: usize, size: usize, duration: Duration) -> f64 {
        let mut publishers = Vec::new();
        for _ in 0..connections {
            publishers.push(Connection::open(self.ports[0]).await);
        }
        let from = Instant::now() + Duration::from_secs(1);
        let all = publishers.iter_mut().map(|publisher| publisher.publish(window, size, from..from + duration));
        futures_util::future::join_all(all).await.iter().sum::<usize>() as f64 / duration.as_secs_f64()
    }
}

impl Drop for Rabbitmq {
    fn drop(&mut self) {
        for process in &mut self.processes {
            kill_process_group(Pid::from_child(process), Signal::KILL).ok();
            process.wait().ok();
        }
    }
}

/// The class and the number of an AMQP method.
type Method = (u16, u16);
const START_OK: Method = (10, 11);
const TUNE_OK: Method = (10, 31);
const CONNECTION_OPEN: Method = (10, 40);
const CHANNEL_OPEN: Method = (20, 10);
const QUEUE_DECLARE: Method = (50, 10);
const PUBLISH: Method = (60, 40);
const ACK: Method = (60, 80);
const CONFIRM_SELECT: Method = (85, 10);

const DURABLE: u8 = 2;
/// The property flags and the value of `delivery-mode = 2`.
const PERSISTENT: [u8; 3] = [0x10, 0, 2];

fn short(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
}

fn long(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

fn frame(kind: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    [&[kind][..], &channel.to_be_bytes(), &long(payload), &[0xce]].concat()
}

fn method_frame(channel: u16, (class, method): Method, arguments: &[u8]) -> Vec<u8> {
    frame(1, channel, &[&class.to_be_bytes()[..], &method.to_be_bytes(), arguments].concat())
}

/// A connection whose channel 1 has publisher confirms.
struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(port: u16) -> Connection {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut connection = Connection(BufReader::new(stream));
        connection.write(b"AMQP\0\0\x09\x01").await;
        connection.read().await;
        let login = [long(b""), short("PLAIN"), long(b"\0guest\0guest"), short("en_US")].concat();
        connection.write(&method_frame(0, START_OK, &login)).await;
        // The server's limits, without heartbeats.
        let (_, tune) = connection.read().await;
        connection.write(&method_frame(0, TUNE_OK, &[&tune[..6], &[0, 0]].concat())).await;
        connection.call(0, CONNECTION_OPEN, &[short("/"), vec![0, 0]].concat()).await;
        connection.call(1, CHANNEL_OPEN, &[0]).await;
        connection.call(1, CONFIRM_SELECT, &[0]).await;
        connection
    }

    async fn write(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    /// Reads a method frame, and returns its arguments too.
    async fn read(&mut self) -> (Method, Vec<u8>) {
        let mut header = [0; 7];
        self.0.read_exact(&mut header).await.unwrap();
        let mut rest = vec![0; (&header[3..]).get_u32() as usize + 1];
        self.0.read_exact(&mut rest).await.unwrap();
        let mut rest = &rest[..];
        ((rest.get_u16(), rest.get_u16()), rest.to_vec())
    }

    async fn call(&mut self, channel: u16, method: Method, arguments: &[u8]) {
        self.write(&method_frame(channel, method, arguments)).await;
        let (answer, arguments) = self.read().await;
        assert_eq!(answer, (method.0, method.1 + 1), "{}", String::from_utf8_lossy(&arguments));
    }

    /// Returns the number of messages that were confirmed within `counted`.
    async fn publish(&mut self, window: usize, size: usize, counted: std::ops::Range<Instant>) -> usize {
        let (mut header, mut body) = (Vec::new(), vec![0; size]);
        header.put_u16(PUBLISH.0);
        header.put_u16(0);
        header.put_u64(size as u64);
        header.put_slice(&PERSISTENT);
        fastrand::fill(&mut body);
        let publish = method_frame(1, PUBLISH, &[vec![0, 0], short(""), short(QUEUE), vec![0]].concat());
        let message = [publish, frame(2, 1, &header), frame(3, 1, &body)].concat();
        let (mut tags, mut open, mut confirmed) = (1.., BTreeSet::<u64>::new(), 0);
        while Instant::now() < counted.end {
            let more = window - open.len();
            open.extend(tags.by_ref().take(more));
            self.write(&message.repeat(more)).await;
            let (method, arguments) = self.read().await;
            assert_eq!(method, ACK, "{}", String::from_utf8_lossy(&arguments));
            let (tag, is_multiple) = ((&arguments[..]).get_u64(), arguments[8] == 1);
            open.retain(|open| *open > tag || *open < tag && !is_multiple);
            confirmed += if counted.contains(&Instant::now()) { window - open.len() } else { 0 };
        }
        confirmed
    }
}
