//! Fetches messages from RabbitMQ with AMQP 0-9-1.
//!
//! RabbitMQ cannot convert every message to AMQP 1.0, such as one with a decimal header, and ends the session instead.
//! Such a message would block a classic queue for ever, and a quorum queue would delete it.
//!
//! It need not be the first of its queue: a quorum queue puts a returned message behind those that were returned
//! before. So one consumer takes all of those, and the others go back together, which keeps their order.

use std::collections::VecDeque;

use bytes::Bytes;
use handfast_client::Message;
use handfast_connector::limits::{FETCH_BYTES_MAX, FETCH_MESSAGES_MAX};
use handfast_connector::{Incoming, Original, Stream};
use handfast_protocol::Properties;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::encoding::{Malformed, put_size, take};
use crate::failure::Failure;
use crate::limits::{DELIVERY_BYTES_MAX, DRAIN_AFTER, END_WITHIN, SILENCE_MAX, UNSETTLED_MAX};
use crate::mapping::ROUTING_KEY;
use crate::receiving::Crash;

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
const QOS: Method = (60, 10);
const CONSUME: Method = (60, 20);
const CANCEL: Method = (60, 30);
const DELIVER: Method = (60, 60);
const ACK: Method = (60, 80);

const CONSUMER_TAG: &[u8] = b"\x08handfast";

/// The bit of the headers among the flags of the properties.
const HEADERS: usize = 13;

/// A connection with messages that are not acknowledged.
#[derive(Debug)]
pub struct Fetched {
    stream: BufReader<Box<dyn Stream>>,
    /// The delivery tags of those that RabbitMQ cannot convert.
    tags: VecDeque<Vec<u8>>,
}

struct Delivery {
    tag: Vec<u8>,
    is_redelivered: bool,
    has_decimal: bool,
    size: usize,
    incoming: Incoming,
}

impl Fetched {
    /// Fetches the returned messages with a decimal header, or after a crash for another cause the first one.
    pub async fn after(crash: Crash, broker: &Broker) -> Result<(Fetched, Vec<Incoming>), Failure> {
        let mut this = Fetched { stream: BufReader::new(broker.endpoint.connect().await?), tags: VecDeque::new() };
        this.log_in(broker).await?;
        let queue: Vec<u8> = percent_decode_str(broker.address.trim_start_matches("/queues/")).collect();
        let prefetch = if crash == Crash::Decimal { UNSETTLED_MAX } else { 1 };
        this.call(QOS, &[&[0; 4], &prefetch.to_be_bytes()[2..], &[0]]).await?;
        this.call(CONSUME, &[&[0, 0], &short(&queue)?, CONSUMER_TAG, &[0], &EMPTY_TABLE]).await?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while timeout(if batch.is_empty() { END_WITHIN } else { DRAIN_AFTER }, this.stream.fill_buf()).await.is_ok() {
            let delivery = this.delivery(broker).await?;
            // A first delivery lacks the header with its count, so it would get another idempotency key.
            if delivery.is_redelivered && (delivery.has_decimal || crash == Crash::Other) {
                bytes += delivery.size;
                this.tags.push_back(delivery.tag);
                batch.push(delivery.incoming);
            }
            if !delivery.is_redelivered || batch.len() == FETCH_MESSAGES_MAX || bytes >= FETCH_BYTES_MAX {
                break;
            }
        }
        if crash == Crash::Other {
            // The acknowledgment would bring the next message, which would return out of order.
            this.end(CANCEL, &[CONSUMER_TAG, &[0]]).await?;
        }
        if batch.is_empty() { Err(failure("another consumer has the message")) } else { Ok((this, batch)) }
    }

    async fn delivery(&mut self, broker: &Broker) -> Result<Delivery, Failure> {
        let arguments = self.expect(DELIVER).await?;
        let mut rest = &arguments[..];
        take_short(&mut rest)?;
        let (tag, is_redelivered) = (take(&mut rest, 8)?.to_vec(), take(&mut rest, 1)? != [0]);
        let (exchange, routing_key) = (take_short(&mut rest)?, take_short(&mut rest)?);
        let (_, header) = self.frame().await?;
        let mut properties = &header[..];
        let (size, mut body) = (number(&take(&mut properties, 12)?[4..]), Vec::new());
        if size > DELIVERY_BYTES_MAX {
            return Err(failure(&format!("it has {size} bytes")));
        }
        while body.len() < size {
            body.extend(self.frame().await?.1);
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
        let incoming = Incoming::Message { message, order_key: None, once, original };
        let has_decimal = has_decimal_header(properties).unwrap_or(false);
        Ok(Delivery { tag, is_redelivered, has_decimal, size: size + properties.len(), incoming })
    }

    /// Acknowledges the oldest messages. After the last one, it waits until the broker has that, and returns `None`.
    pub async fn acknowledge(mut self, count: usize) -> Result<Option<Fetched>, Failure> {
        const SUCCESS: [u8; 7] = [0, 200, 0, 0, 0, 0, 0];
        for _ in 0..count {
            let Some(tag) = self.tags.pop_front() else { break };
            self.send(ACK, &[&tag, &[0]]).await?;
        }
        if !self.tags.is_empty() {
            return Ok(Some(self));
        }
        self.end(CANCEL, &[CONSUMER_TAG, &[0]]).await?;
        self.end(CHANNEL_CLOSE, &[&SUCCESS]).await?;
        self.end(CLOSE, &[&SUCCESS]).await.map(|()| None)
    }

    /// Like [`Self::call`], but skips the messages that are still on their way.
    async fn end(&mut self, method: Method, arguments: &[&[u8]]) -> Result<(), Failure> {
        self.send(method, arguments).await?;
        let (class, confirmed) = confirmation(method);
        loop {
            let (kind, frame) = self.frame().await?;
            if kind == METHOD_FRAME && frame.starts_with(&[0, class, 0, confirmed]) {
                return Ok(());
            }
        }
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
        let (_, frame) = self.frame().await?;
        let unexpected = || failure(&format!("the broker answers \"{}\"", frame.escape_ascii()));
        frame.strip_prefix(&[0, class, 0, method]).map(<[u8]>::to_vec).ok_or_else(unexpected)
    }

    /// Returns the type and the payload.
    async fn frame(&mut self) -> Result<(u8, Vec<u8>), Failure> {
        let reading = async {
            let mut head = [0; 7];
            self.stream.read_exact(&mut head).await?;
            let size = Some(number(&head[3..])).filter(|size| *size <= DELIVERY_BYTES_MAX);
            let mut payload = vec![0; size.ok_or_else(|| failure("a frame is too large"))? + 1];
            self.stream.read_exact(&mut payload).await?;
            if payload.pop() == Some(FRAME_END) { Ok((head[0], payload)) } else { Err(failure("a frame has no end")) }
        };
        timeout(SILENCE_MAX, reading).await.map_err(|_| failure("the broker is silent"))?
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }
}

/// Returns the encoded properties of AMQP 0-9-1 with their counts of deliveries zeroed, if they have a message id.
pub fn legacy_identity(properties: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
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

/// Whether encoded properties of AMQP 0-9-1 have a decimal that RabbitMQ would convert. It skips tables and arrays
/// whose names do not begin with `x-`.
pub fn has_decimal_header(mut properties: &[u8]) -> Result<bool, Malformed> {
    let flags = number(take(&mut properties, 2)?);
    if (flags >> HEADERS) & 1 == 0 {
        return Ok(false);
    }
    for _ in 0..(flags >> (HEADERS + 1)).count_ones() {
        take_short(&mut properties)?;
    }
    let (mut unread, mut is_nested) = (vec![(b'F', take_long(&mut properties)?)], false);
    while let Some((container, mut rest)) = unread.pop() {
        while !rest.is_empty() {
            let name = if container == b'F' { take_short(&mut rest)? } else { &[] };
            let kind = take(&mut rest, 1)?[0];
            let value = match kind {
                b'D' => return Ok(true),
                b'V' => &[],
                b't' | b'b' | b'B' => take(&mut rest, 1)?,
                b's' | b'u' => take(&mut rest, 2)?,
                b'I' | b'i' | b'f' => take(&mut rest, 4)?,
                b'l' | b'L' | b'd' | b'T' => take(&mut rest, 8)?,
                _ => take_long(&mut rest)?,
            };
            if matches!(kind, b'F' | b'A') && (is_nested || name.starts_with(b"x-")) {
                unread.push((kind, value));
            }
        }
        is_nested = true;
    }
    Ok(false)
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

fn take_long<'b>(bytes: &mut &'b [u8]) -> Result<&'b [u8], Malformed> {
    let size = number(take(bytes, 4)?);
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
