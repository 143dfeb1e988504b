//! What two queue managers exchange: attaches, deliveries and their results. Each is converted in both directions,
//! because a fetch carries a request in its response and the result in the next request.

use std::time::Duration;

use handfast_coordinator::Identity;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{CoordinatorId, DeliveryPlace, Incarnation, MessageId, QueueName, RemoteName, Timestamp};
use handfast_queue::Body;
use handfast_queue::leader::{Incoming, IncomingBundle, IncomingMessage, Obstacle, Taken};
use handfast_queue::remote::{BundleRefused, Gap, Refusal, ReturnPath, ReturnedLetter};
use handfast_queue::tombstone::OrphanRole;
use handfast_queue::topic::{Copied, TopicRole};
use handfast_state_machine::{
    Approach, Attached, Attachment, Fetched, LinkEvent, Outbound, OutboundBundle, OutboundMessage, RemoteRequest,
};
use handfast_wire::v1::new_message::Content;
use handfast_wire::v1::{attach_source, delivery_probed, fetch, fetched, source_attached};
use handfast_wire::{Malformed, VERSION, decode_class, decode_options, encode_class, encode_options, v1};
use uuid::Uuid;

use super::sending::{content_of, take_order_key};

pub fn attach(wire: v1::AttachSource) -> Result<RemoteRequest, Malformed> {
    let (coordinator_identity, approach) = source(&wire)?;
    let name = Some(wire.name).filter(|name| !name.is_empty()).map(RemoteName::new).transpose()?;
    Ok(RemoteRequest::Attach { coordinator_identity, approach, name })
}

pub fn source(wire: &v1::AttachSource) -> Result<(Identity, Approach), Malformed> {
    let approach = match wire.approach() {
        attach_source::Approach::First => Approach::First,
        attach_source::Approach::Again => Approach::Again,
        attach_source::Approach::Adopt => Approach::Adopt,
    };
    let coordinator = CoordinatorId(uuid(&wire.manager_id)?);
    Ok((Identity { coordinator, incarnation: Incarnation(wire.incarnation), epoch: wire.epoch }, approach))
}

pub fn encode_attach(identity: Identity, approach: Approach, name: Option<&RemoteName>) -> v1::AttachSource {
    let approach = match approach {
        Approach::First => attach_source::Approach::First,
        Approach::Again => attach_source::Approach::Again,
        Approach::Adopt => attach_source::Approach::Adopt,
    };
    v1::AttachSource {
        manager_id: encode_uuid(identity.coordinator.0),
        incarnation: identity.incarnation.0,
        epoch: identity.epoch,
        approach: approach.into(),
        name: name.map(RemoteName::to_string).unwrap_or_default(),
    }
}

/// The wire does not say which attachment is ahead.
pub fn attached(result: source_attached::Result) -> Result<Attached, Malformed> {
    use source_attached::Result;
    match result {
        Result::Recorded => Ok(Attached::Recorded),
        Result::Ahead => Ok(Attached::Ahead(Attachment { incarnation: Incarnation(0), epoch: 0 })),
        Result::Unknown => Ok(Attached::Unknown),
        Result::TooMany => Ok(Attached::TooMany),
        Result::Unspecified => Err(Malformed::Missing("result")),
    }
}

/// Encodes the response to a queue manager that attaches as a source. Coordinators attach through `ResourceManager`.
pub fn encode_attached(attached: Attached) -> v1::SourceAttached {
    v1::SourceAttached { result: attach_result(attached).into() }
}

pub fn attach_result(attached: Attached) -> source_attached::Result {
    use source_attached::Result;
    match attached {
        Attached::Recorded => Result::Recorded,
        Attached::Ahead(_) => Result::Ahead,
        Attached::Unknown => Result::Unknown,
        Attached::TooMany => Result::TooMany,
    }
}

pub fn incoming(wire: v1::Deliver) -> Result<Box<Incoming>, Malformed> {
    let bundle = |wire: v1::DeliveryBundle| {
        let messages = wire.messages.into_iter().map(message).collect::<Result<_, Malformed>>()?;
        Ok(IncomingBundle { first: wire.first, last: wire.last, messages, denied: None })
    };
    let priority_level =
        u8::try_from(wire.band).ok().filter(|level| *level < 8).ok_or(Malformed::Priority(wire.band))?;
    Ok(Box::new(Incoming {
        source: uuid(&wire.manager_id)?,
        queue: QueueName::new(wire.queue)?,
        priority_level,
        leadership: uuid(&wire.leadership)?,
        follows: wire.follows.as_ref().map(place).transpose()?,
        written: wire.written.as_ref().map(place).transpose()?,
        bundles: wire.bundles.into_iter().map(bundle).collect::<Result<_, Malformed>>()?,
    }))
}

/// A large body is named by the id that it has at this server. See [`large_bodies`].
pub fn encode_delivery(outbound: Outbound) -> v1::Deliver {
    let bundle = |OutboundBundle { first, last, messages }| v1::DeliveryBundle {
        first,
        last,
        messages: messages.into_iter().map(encode_message).collect(),
    };
    v1::Deliver {
        manager_id: encode_uuid(outbound.source),
        queue: outbound.queue.as_str().to_owned(),
        band: u32::from(outbound.priority_level),
        leadership: encode_uuid(outbound.leadership),
        follows: outbound.follows.map(encode_place),
        written: outbound.written.map(encode_place),
        bundles: outbound.bundles.into_iter().map(bundle).collect(),
        version: VERSION,
    }
}

/// A body that has to be staged at the destination before the delivery.
#[derive(Debug)]
pub struct LargeBody<'a> {
    /// The body's id at the source.
    pub id: u64,
    pub length: u64,
    message: &'a mut v1::DeliveredMessage,
}

impl LargeBody<'_> {
    /// Gives the message its body's id at the destination. `None` if the body is too large there: the destination then
    /// gets only the length, and refuses the message in its response.
    pub fn staged_as(self, id: Option<u64>) {
        let content = id.map_or(Content::Body(bytes::Bytes::new()), Content::StagedBody);
        self.message.message.get_or_insert_default().content = Some(content);
        (self.message.body_length, self.message.too_large) = (0, if id.is_some() { 0 } else { self.length });
    }
}

pub fn large_bodies(wire: &mut v1::Deliver) -> Vec<LargeBody<'_>> {
    let messages = wire.bundles.iter_mut().flat_map(|bundle| &mut bundle.messages);
    let bodies = messages.filter_map(|message| match message.message.as_ref()?.content {
        Some(Content::StagedBody(id)) => Some(LargeBody { id, length: message.body_length, message }),
        Some(Content::Body(_)) | None => None,
    });
    bodies.collect()
}

fn message(wire: v1::DeliveredMessage) -> Result<IncomingMessage, Malformed> {
    let id = wire.id.parse::<MessageId>()?;
    let mut message = wire.message.ok_or(Malformed::Missing("message"))?;
    let order_key = take_order_key(&mut message);
    let options = decode_options(message.options.take())?;
    let (properties, body) = content_of(message)?;
    Ok(IncomingMessage {
        id,
        properties,
        body,
        age: Duration::from_millis(wire.age_ms),
        deliver_in: (wire.deliver_in_ms > 0).then(|| Duration::from_millis(wire.deliver_in_ms)),
        due_date: wire.due_date_ms.map(Timestamp),
        order_key,
        options,
        class: decode_class(&wire.acknowledgment_class)?,
        since_commit: Duration::from_millis(wire.since_commit_ms),
        path: wire.return_path.map(|path| return_path(*path)).transpose()?.unwrap_or_default(),
        addressee: Some(wire.temporary_queue).filter(|name| !name.is_empty()).map(QueueName::new).transpose()?,
        topic: match (wire.subscription_request, wire.topic.is_empty()) {
            (true, _) => TopicRole::Request,
            (false, true) => TopicRole::None,
            (false, false) => {
                let passed = u8::try_from(wire.topics_passed).unwrap_or(u8::MAX);
                TopicRole::Copy(Box::new(Copied { topic: QueueName::new(wire.topic)?, passed }))
            }
        },
        is_moved: wire.moved,
        orphan: match (wire.orphan_notice, wire.has_sender) {
            (true, _) => OrphanRole::Notice,
            (false, true) => OrphanRole::Marked,
            (false, false) => OrphanRole::None,
        },
        too_large: usize::try_from(wire.too_large).unwrap_or(usize::MAX),
        signature: Default::default(),
    })
}

fn encode_message(message: OutboundMessage) -> v1::DeliveredMessage {
    let OutboundMessage {
        id,
        properties,
        body,
        age,
        deliver_in,
        due_date,
        order_key,
        options,
        class,
        since_commit,
        path,
        addressee,
        topic,
        is_moved,
        orphan,
    } = message;
    let copied = if let TopicRole::Copy(copied) = &topic { Some(copied) } else { None };
    let (content, body_length) = match body {
        Body::Inline(bytes) => (Content::Body(bytes), 0),
        Body::Apart { body, length } => (Content::StagedBody(body.0), length),
    };
    let milliseconds = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let message = v1::NewMessage {
        queue: String::new(),
        properties: Some(properties.into()),
        content: Some(content),
        deliver: None,
        order_key: order_key.unwrap_or_default(),
        options: encode_options(options.as_deref()),
        reserved_id: String::new(),
        send_row: 0,
    };
    v1::DeliveredMessage {
        id: id.to_string(),
        message: Some(message),
        age_ms: milliseconds(age),
        too_large: 0,
        deliver_in_ms: deliver_in.map_or(0, milliseconds),
        due_date_ms: due_date.map(|date| date.0),
        since_commit_ms: milliseconds(since_commit),
        acknowledgment_class: encode_class(class),
        return_path: (path != ReturnPath::default()).then(|| Box::new(encode_return_path(path))),
        body_length,
        temporary_queue: addressee.as_ref().map(QueueName::to_string).unwrap_or_default(),
        topic: copied.map(|copied| copied.topic.to_string()).unwrap_or_default(),
        topics_passed: copied.map_or(0, |copied| copied.passed.into()),
        subscription_request: topic.is_request(),
        moved: is_moved,
        has_sender: orphan == OrphanRole::Marked,
        orphan_notice: orphan == OrphanRole::Notice,
    }
}

fn return_path(wire: v1::ReturnPath) -> Result<ReturnPath, Malformed> {
    let v1::ReturnPath { response_at_source, may_reply, acknowledge_at_destination, requester, actor, letter } = wire;
    let letter = letter.map(|v1::ReturnedLetter { queue, reason, error, attempts, abandoned }| {
        let (queue, reason, error) = (QueueName::new(queue)?, reason.parse()?, shortened(error));
        Ok::<_, Malformed>(Box::new(ReturnedLetter { queue, reason, error, attempts, abandoned }))
    });
    Ok(ReturnPath {
        response_at_source,
        may_reply,
        acknowledge_at_destination,
        requester,
        actor,
        letter: letter.transpose()?,
    })
}

fn encode_return_path(path: ReturnPath) -> v1::ReturnPath {
    let ReturnPath { response_at_source, may_reply, acknowledge_at_destination, requester, actor, letter } = path;
    let letter = letter.map(|letter| {
        let ReturnedLetter { queue, reason, error, attempts, abandoned } = *letter;
        v1::ReturnedLetter { queue: queue.to_string(), reason: reason.to_string(), error, attempts, abandoned }
    });
    v1::ReturnPath { response_at_source, may_reply, acknowledge_at_destination, requester, actor, letter }
}

pub fn answered(wire: v1::Delivered) -> Result<LinkEvent, Malformed> {
    let refused = |wire: v1::BundleRefused| {
        let refusal = Refusal { reason: wire.reason.parse()?, text: shortened(wire.text) };
        Ok(BundleRefused { bundle: wire.bundle, refusal })
    };
    Ok(LinkEvent::Answered {
        through: wire.through,
        refused: wire.refused.into_iter().map(refused).collect::<Result<_, Malformed>>()?,
        gap: wire.gap.then_some(Gap { reached: wire.reached }),
        waits: (!wire.waits.is_empty()).then_some(wire.waits),
    })
}

pub fn encode_delivered(Taken { arrived, waits }: Taken) -> v1::Delivered {
    let refused = arrived.refused.into_iter().map(|refused| v1::BundleRefused {
        bundle: refused.bundle,
        reason: refused.refusal.reason.as_str().to_owned(),
        text: refused.refusal.text,
    });
    v1::Delivered {
        through: arrived.through,
        refused: refused.collect(),
        gap: arrived.gap.is_some(),
        reached: arrived.gap.and_then(|gap| gap.reached),
        waits: waits.unwrap_or_default(),
    }
}

pub fn encode_obstacle(obstacle: Obstacle) -> delivery_probed::Obstacle {
    match obstacle {
        Obstacle::Permanent(text) => delivery_probed::Obstacle::Refused(text),
        Obstacle::Temporary(text) => delivery_probed::Obstacle::Waits(text),
    }
}

pub fn fetch(wire: v1::Fetch) -> Result<RemoteRequest, Malformed> {
    let result = match wire.result {
        None => None,
        Some(fetch::Result::Attached(wire)) => Some(LinkEvent::Attached(attached(wire.result())?)),
        Some(fetch::Result::Delivered(wire)) => Some(answered(wire)?),
        Some(fetch::Result::Failed(problem)) => Some(LinkEvent::Lost { problem: shortened(problem) }),
    };
    let (source, result) = (uuid(&wire.manager_id)?, result.map(|result| (wire.link, result)));
    Ok(RemoteRequest::Fetch { source, result })
}

pub fn encode_fetch(manager: Uuid, result: Option<(u64, fetch::Result)>) -> v1::Fetch {
    let (link, result) = result.unzip();
    v1::Fetch { manager_id: encode_uuid(manager), version: VERSION, link: link.unwrap_or_default(), result }
}

pub fn encode_fetched(link: u64, request: Fetched<Outbound>) -> v1::Fetched {
    let request = match request {
        Fetched::Attach { coordinator_identity, approach } => {
            fetched::Request::Attach(encode_attach(coordinator_identity, approach, None))
        }
        Fetched::Deliver(outbound) => fetched::Request::Deliver(Box::new(encode_delivery(*outbound))),
    };
    v1::Fetched { link, request: Some(request) }
}

fn uuid(bytes: &[u8]) -> Result<Uuid, Malformed> {
    Uuid::from_slice(bytes).map_err(|_| Malformed::ResourceId(bytes.len()))
}

fn encode_uuid(id: Uuid) -> bytes::Bytes {
    id.into_bytes().to_vec().into()
}

fn place(wire: &v1::DeliveryPlace) -> Result<DeliveryPlace, Malformed> {
    Ok(DeliveryPlace { leadership: uuid(&wire.leadership)?, sequence: wire.sequence })
}

fn encode_place(place: DeliveryPlace) -> v1::DeliveryPlace {
    v1::DeliveryPlace { leadership: encode_uuid(place.leadership), sequence: place.sequence }
}

fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
    text
}
