//! Connects to a broker, logs in, and attaches a link to its address.

use std::time::Duration;

use fe2o3_amqp_types::definitions::{Fields, Handle, ReceiverSettleMode, Role, SenderSettleMode};
use fe2o3_amqp_types::messaging::{DistributionMode, Outcome, Released, Source, Target};
use fe2o3_amqp_types::performatives::{Attach, Begin, ChannelMax, MaxFrameSize, Open, Performative};
use fe2o3_amqp_types::primitives::{Array, Symbol};
use fe2o3_amqp_types::sasl::{SaslCode, SaslInit, SaslMechanisms, SaslOutcome};
use handfast_connector::Stream;
use serde_amqp::Value;
use tokio::io::WriteHalf;
use tokio::time::timeout;
use uuid::Uuid;

use crate::broker::Broker;
use crate::connection::{Connection, Reader, write};
use crate::encoding::Malformed;
use crate::failure::Failure;
use crate::frame::Layer;
use crate::limits::{ATTACH_WITHIN, FRAME_BYTES_MAX, FRAME_BYTES_MIN, HEARTBEAT, WINDOW};

type Writer = WriteHalf<Box<dyn Stream>>;

/// The broker's answers.
#[derive(Debug)]
pub struct Agreed {
    pub frame_bytes_max: usize,
    pub begin: Begin,
    pub attach: Attach,
    pub is_rabbitmq: bool,
}

impl Agreed {
    /// Whether the address is a stream of RabbitMQ, which offers filters for no other type of queue.
    pub fn is_stream(&self) -> bool {
        let mut capabilities = self.attach.offered_capabilities.iter().flat_map(|offered| offered.iter());
        let mode = self.attach.source.as_ref().and_then(|source| source.distribution_mode.as_ref());
        let is_copied = matches!(mode, Some(DistributionMode::Copy));
        self.is_rabbitmq && (is_copied || capabilities.any(|name| name.as_str().starts_with("AMQP_FILTEX")))
    }
}

/// `role` is that of our end of the link.
pub async fn attach(broker: &Broker, role: Role) -> Result<(Connection, Agreed), Failure> {
    let stream = broker.endpoint.connect().await;
    let stream = stream.map_err(|error| Failure::Unavailable(format!("cannot connect: {error}")))?;
    let attaching = async {
        let (reader, mut writer) = tokio::io::split(stream);
        let mut reader = Reader::new(reader);
        log_in(&mut reader, &mut writer, broker).await?;
        begin_layer(&mut reader, &mut writer, Layer::Amqp).await?;
        // Brokers tell links apart by the container's id and the link's name.
        let name = format!("handfast-{}", Uuid::now_v7().simple());
        write(&mut writer, &Layer::Amqp.frame(&open(broker, &name), &[])?).await?;
        let opened = answer(&mut reader).await.map_err(suspect_virtual_host)?;
        let Performative::Open(open) = opened else { return Err(unexpected()) };
        let is_rabbitmq = is_rabbitmq(open.properties.as_ref());
        check_address(is_rabbitmq, broker)?;
        let idle_timeout = open.idle_time_out.filter(|millis| *millis > 0).map(u64::from).map(Duration::from_millis);
        let mut connection = Connection::new(reader, writer, idle_timeout);

        connection.send(&begin())?;
        let Performative::Begin(begin) = answer(&mut connection.reader).await? else { return Err(unexpected()) };
        connection.send(&link(broker, name, role.clone()))?;
        let attach = attached(&mut connection.reader, &role).await?;
        let frame_bytes_max = (open.max_frame_size.0 as usize).clamp(FRAME_BYTES_MIN, FRAME_BYTES_MAX);
        Ok((connection, Agreed { frame_bytes_max, begin, attach, is_rabbitmq }))
    };
    let late = |_| Failure::Unavailable(format!("the broker has not accepted the connection within {ATTACH_WITHIN:?}"));
    timeout(ATTACH_WITHIN, attaching).await.map_err(late)?
}

async fn begin_layer(reader: &mut Reader, writer: &mut Writer, layer: Layer) -> Result<(), Failure> {
    write(writer, &layer.header()).await?;
    match reader.protocol_header().await? {
        header if header[..] == layer.header() => Ok(()),
        header => Err(Failure::Refused(format!(
            "the server answers \"{}\", which is not AMQP 1.0 with SASL; check the port, and whether it needs amqps://",
            header.escape_ascii()
        ))),
    }
}

async fn log_in(reader: &mut Reader, writer: &mut Writer, broker: &Broker) -> Result<(), Failure> {
    begin_layer(reader, writer, Layer::Sasl).await?;
    let (mechanism, response) = broker.login();
    let advice = if response.is_empty() {
        "put a user into the URL, and set password_env"
    } else {
        "check the user and password"
    };
    let offered = reader.frame::<SaslMechanisms>().await?.body.sasl_server_mechanisms;
    let offered: Vec<_> = offered.iter().map(Symbol::as_str).collect();
    if !offered.contains(&mechanism) {
        let offered = offered.join(", ");
        return Err(Failure::Refused(format!(
            "the broker refuses the login: it offers {offered}, but not {mechanism}"
        )));
    }
    let initial_response = Some(response.into_bytes().into());
    let init =
        SaslInit { mechanism: mechanism.into(), initial_response, hostname: Some(broker.endpoint.host().to_owned()) };
    write(writer, &Layer::Sasl.frame(&init, &[])?).await?;
    match reader.frame::<SaslOutcome>().await?.body.code {
        SaslCode::Ok => Ok(()),
        SaslCode::Auth | SaslCode::SysPerm => Err(Failure::Refused(format!("the broker refuses the login; {advice}"))),
        SaslCode::Sys | SaslCode::SysTemp => Err(Failure::Unavailable("the broker cannot check logins now".to_owned())),
    }
}

/// Returns the next frame, unless it is a refusal.
async fn answer(reader: &mut Reader) -> Result<Performative, Failure> {
    let error = loop {
        match reader.frame().await?.body {
            Performative::Close(close) => break close.error,
            Performative::End(end) => break end.error,
            Performative::Detach(detach) => break detach.error,
            // The first flow of the link has the session's state again.
            Performative::Flow(_) => {}
            other => return Ok(other),
        }
    };
    Err(Failure::while_connecting(error.as_ref()))
}

/// A broker refuses an address by attaching without it. The reason follows in a detach.
async fn attached(reader: &mut Reader, role: &Role) -> Result<Attach, Failure> {
    let Performative::Attach(attach) = answer(reader).await? else { return Err(unexpected()) };
    let has_address = if *role == Role::Sender { attach.target.is_some() } else { attach.source.is_some() };
    if has_address { Ok(attach) } else { Err(answer(reader).await.err().unwrap_or_else(unexpected)) }
}

/// RabbitMQ refuses a virtual host by closing the socket without a reason. A broker that stops does the same, so the
/// trigger has to wait.
fn suspect_virtual_host(failure: Failure) -> Failure {
    match failure {
        Failure::Unavailable(reason) => {
            Failure::Unavailable(format!("{reason}; check that the virtual host exists and that the user may use it"))
        }
        refused => refused,
    }
}

fn is_rabbitmq(broker_properties: Option<&Fields>) -> bool {
    let product = broker_properties.and_then(|properties| properties.get(&Symbol::from("product")));
    matches!(product, Some(Value::String(name)) if name.contains("RabbitMQ"))
}

/// RabbitMQ takes an address of any other form for the name of a queue, and declares that queue, which is not durable.
fn check_address(is_rabbitmq: bool, Broker { address, routing, .. }: &Broker) -> Result<(), Failure> {
    if !is_rabbitmq && routing.is_some() {
        return Err(Failure::Refused("only RabbitMQ has routing keys; remove that setting".to_owned()));
    }
    if is_rabbitmq && !address.starts_with("/queues/") && !address.starts_with("/exchanges/") {
        return Err(Failure::Refused("an address of RabbitMQ must begin with /queues/ or /exchanges/".to_owned()));
    }
    Ok(())
}

fn unexpected() -> Failure {
    Malformed::new("an unexpected frame arrived before the link was attached").into()
}

fn open(broker: &Broker, container_id: &str) -> Open {
    // This is how RabbitMQ is told the virtual host.
    let virtual_host = broker.virtual_host.as_ref().map(|name| format!("vhost:{name}"));
    Open {
        container_id: container_id.to_owned(),
        hostname: virtual_host.or_else(|| Some(broker.endpoint.host().to_owned())),
        max_frame_size: MaxFrameSize(FRAME_BYTES_MAX as u32),
        channel_max: ChannelMax::default(),
        idle_time_out: HEARTBEAT.as_millis().try_into().ok(),
        outgoing_locales: None,
        incoming_locales: None,
        offered_capabilities: None,
        desired_capabilities: None,
        properties: None,
    }
}

fn begin() -> Begin {
    Begin {
        remote_channel: None,
        next_outgoing_id: 0,
        incoming_window: WINDOW,
        outgoing_window: WINDOW,
        handle_max: Handle::default(),
        offered_capabilities: None,
        desired_capabilities: None,
        properties: None,
    }
}

fn link(broker: &Broker, name: String, role: Role) -> Attach {
    // On a link without an address, each message names its own.
    let address = broker.routing.is_none().then(|| broker.address.clone());
    // Without this, Artemis makes an unknown address a topic, which accepts messages and drops them.
    let capabilities = Some(Array(vec![Symbol::from("queue")]));
    // Without this list, a broker may assume the default outcome for every message (AMQP 1.0, section 3.5.3).
    let outcomes = ["amqp:accepted:list", "amqp:rejected:list", "amqp:released:list", "amqp:modified:list"];
    let outcomes = Some(Array(outcomes.map(Symbol::from).into()));
    let (source, target) = if role == Role::Sender {
        (Source { outcomes, ..Source::default() }, Target { address, capabilities, ..Target::default() })
    } else {
        // The messages that a lost connection leaves unsettled have not failed.
        let default_outcome = Some(Outcome::Released(Released {}));
        (Source { address, capabilities, default_outcome, outcomes, ..Source::default() }, Target::default())
    };
    Attach {
        name,
        handle: Handle(0),
        initial_delivery_count: (role == Role::Sender).then_some(0),
        role,
        snd_settle_mode: SenderSettleMode::Unsettled,
        rcv_settle_mode: ReceiverSettleMode::First,
        source: Some(Box::new(source)),
        target: Some(Box::new(target.into())),
        unsettled: None,
        incomplete_unsettled: false,
        // With a limit, a broker would end the link at a larger message, and again after each reconnect.
        max_message_size: None,
        offered_capabilities: None,
        desired_capabilities: None,
        properties: None,
    }
}
