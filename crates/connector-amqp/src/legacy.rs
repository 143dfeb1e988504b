//! Fetches one message from RabbitMQ with AMQP 0-9-1.
//!
//! RabbitMQ cannot convert every message to AMQP 1.0, such as one with a decimal header, and ends the session instead.
//! Such a message would block a classic queue for ever, and a quorum queue would delete it.

use bytes::Bytes;
use handfast_client::Message;
use handfast_connector::{Incoming, Original, Stream};
use handfast_protocol::Properties;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::encoding::{Malformed, put_size, take};
use crate::failure::Failure;
use crate::limits::{DELIVERY_BYTES_MAX, SILENCE_MAX};
use crate::mapping::ROUTING_KEY;

/// The header with the encoded properties of the message, from their flags on.
const PROPERTIES_HEADER: &str = "handfast-amqp-0-9-1";

const METHOD_FRAME: u8 = 1;
const FRAME_END: u8 = 0xce;
const EMPTY_TABLE: [u8; 4] = [0; 4];

/// The number of a class and that of its method. The method that confirms one has the next number.
type Method = (u8, u8);

const CONNECTION: u8 = 10;
const START: Method = (CONNECTION, 10);
const TUNE: Method = (CONNECTION, 30);
const OPEN: Method = (CONNECTION, 40);
const CHANNEL_OPEN: Method = (20, 10);
const CHANNEL_CLOSE: Method = (20, 40);
const CLOSE: Method = (CONNECTION, 50);
const GET: Method = (60, 70);
const ACK: Method = (60, 80);

/// A connection with one message that is not acknowledged.
#[derive(Debug)]
pub struct Fetched(Box<dyn Stream>);

impl Fetched {
    pub async fn first_of(broker: &Broker) -> Result<(Fetched, Incoming), Failure> {
        let mut this = Fetched(broker.endpoint.connect().await?);
        this.log_in(broker).await?;
        let queue: Vec<u8> = percent_decode_str(broker.address.trim_start_matches("/queues/")).collect();
        let got = this.call(GET, &[&[0, 0], &short(&queue)?, &[0]]).await?;
        let mut got = &got[..];
        // The delivery tag is followed by the flag `redelivered`.
        if take(&mut got, 9)?[8] == 0 {
            return Err(failure("another consumer has the message"));
        }
        let (exchange, routing_key) = (take_short(&mut got)?, take_short(&mut got)?);
        let header = this.frame().await?;
        let mut properties = &header[..];
        let (size, mut body) = (number(&take(&mut properties, 12)?[4..]), Vec::new());
        if size > DELIVERY_BYTES_MAX {
            return Err(failure(&format!("it has {size} bytes")));
        }
        while body.len() < size {
            body.extend(this.frame().await?);
        }
        let identity = legacy_identity(properties).ok().flatten();
        let once = identity.map(|identity| broker.once_id(&identity, &[exchange, routing_key, &body]));
        let headers = [("x-exchange", exchange), (ROUTING_KEY, routing_key), (PROPERTIES_HEADER, properties)];
        let extension = headers.map(|(name, value)| (name.to_owned(), Bytes::copy_from_slice(value))).into();
        let bytes = Bytes::from([properties, &body].concat());
        let body = bytes.slice(properties.len()..);
        let fault = "RabbitMQ cannot convert it to AMQP 1.0, as happens with a decimal header".to_owned();
        let original = Some(Original { bytes, fault: Some(fault), ..Original::default() });
        let message = Message { properties: Properties { extension, ..Properties::default() }, body };
        Ok((this, Incoming::Message { message, order_key: None, once, original }))
    }

    /// Returns once the broker has the acknowledgment.
    pub async fn acknowledge(mut self) -> Result<(), Failure> {
        const SUCCESS: [u8; 7] = [0, 200, 0, 0, 0, 0, 0];
        self.send(ACK, &[&1_u64.to_be_bytes(), &[0]]).await?;
        self.call(CHANNEL_CLOSE, &[&SUCCESS]).await?;
        self.call(CLOSE, &[&SUCCESS]).await.map(drop)
    }

    async fn log_in(&mut self, broker: &Broker) -> Result<(), Failure> {
        self.write(b"AMQP\0\0\x09\x01").await?;
        self.expect(START).await?;
        let (mechanism, response) = broker.login();
        let (mechanism, response) = (short(mechanism.as_bytes())?, long(response.as_bytes()));
        self.send(confirmation(START), &[&EMPTY_TABLE, &mechanism, &response, &short(b"en_US")?]).await?;
        // The broker's limits, and no heartbeats, because the trigger may have to wait for its server.
        let limits = self.expect(TUNE).await?;
        self.send(confirmation(TUNE), &[take(&mut &limits[..], 6)?, &[0, 0]]).await?;
        self.call(OPEN, &[&short(broker.virtual_host.as_deref().unwrap_or("/").as_bytes())?, &[0, 0]]).await?;
        self.call(CHANNEL_OPEN, &[&[0]]).await.map(drop)
    }

    async fn call(&mut self, method: Method, arguments: &[&[u8]]) -> Result<Vec<u8>, Failure> {
        self.send(method, arguments).await?;
        self.expect(confirmation(method)).await
    }

    async fn send(&mut self, (class, method): Method, arguments: &[&[u8]]) -> Result<(), Failure> {
        let payload = long(&[&[0, class, 0, method][..], &arguments.concat()].concat());
        let channel = u8::from(class != CONNECTION);
        self.write(&[&[METHOD_FRAME, 0, channel][..], &payload, &[FRAME_END]].concat()).await
    }

    /// Returns the arguments of the next method, which must be this one.
    async fn expect(&mut self, (class, method): Method) -> Result<Vec<u8>, Failure> {
        let frame = self.frame().await?;
        let unexpected = || failure(&format!("the broker answers \"{}\"", frame.escape_ascii()));
        frame.strip_prefix(&[0, class, 0, method]).map(<[u8]>::to_vec).ok_or_else(unexpected)
    }

    async fn frame(&mut self) -> Result<Vec<u8>, Failure> {
        let reading = async {
            let mut head = [0; 7];
            self.0.read_exact(&mut head).await?;
            let size = Some(number(&head[3..])).filter(|size| *size <= DELIVERY_BYTES_MAX);
            let mut payload = vec![0; size.ok_or_else(|| failure("a frame is too large"))? + 1];
            self.0.read_exact(&mut payload).await?;
            if payload.pop() == Some(FRAME_END) { Ok(payload) } else { Err(failure("a frame has no end")) }
        };
        timeout(SILENCE_MAX, reading).await.map_err(|_| failure("the broker is silent"))?
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.0.write_all(bytes).await?;
        Ok(self.0.flush().await?)
    }
}

/// Returns the encoded properties of AMQP 0-9-1 with their counts of deliveries zeroed, if they have a message id.
pub fn legacy_identity(properties: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
    const HEADERS: usize = 13;
    const DELIVERY_MODE: usize = 12;
    const PRIORITY: usize = 11;
    const MESSAGE_ID: usize = 7;
    let mut rest = properties;
    let (flags, mut has_id) = (number(take(&mut rest, 2)?), false);
    for bit in (MESSAGE_ID..16).rev().filter(|bit| (flags >> bit) & 1 == 1) {
        let size = match bit {
            HEADERS => number(take(&mut rest, 4)?),
            DELIVERY_MODE | PRIORITY => 1,
            _ => number(take(&mut rest, 1)?),
        };
        has_id = !take(&mut rest, size)?.is_empty() && bit == MESSAGE_ID;
    }
    let mut identity = properties.to_vec();
    // The length of the name, the name, and the type of a number with eight bytes.
    for field in [b"\x10x-delivery-countl", b"\x10x-acquired-countl"] {
        if let Some(at) = properties.windows(field.len() + 8).position(|bytes| bytes.starts_with(field)) {
            identity[at + field.len()..][..8].fill(0);
        }
    }
    Ok(has_id.then_some(identity))
}

fn confirmation((class, method): Method) -> Method {
    (class, method + 1)
}

fn number(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte))
}

fn take_short<'b>(bytes: &mut &'b [u8]) -> Result<&'b [u8], Malformed> {
    let size = number(take(bytes, 1)?);
    take(bytes, size)
}

fn short(bytes: &[u8]) -> Result<Vec<u8>, Failure> {
    Ok([&[u8::try_from(bytes.len()).map_err(|_| failure("a name is too long"))?], bytes].concat())
}

fn long(bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    put_size(&mut encoded, bytes.len());
    encoded.extend_from_slice(bytes);
    encoded
}

fn failure(why: &str) -> Failure {
    Failure::Unavailable(format!("RabbitMQ cannot deliver its next message, and AMQP 0-9-1 fails too: {why}"))
}
