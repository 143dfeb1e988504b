//! The connections over which messages are forwarded to remotes. Each link has a task that executes the state machine's
//! commands and reports the results as events. `handfast-forwarder` decides what to send and when.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use handfast_client::{ConnectError, DeliverySession, RefusalCode, RequestError};
use handfast_drivers::{Secrets, service_key};
use handfast_protocol::{DeliveryPlace, Identity, Incarnation, Properties, QueueName, RemoteName, ResourceName};
use handfast_queue::remote::{BundleRefused, Gap, Refusal};
use handfast_queue::{Body, BodyId, leader};
use handfast_state_machine::{
    Approach, Attached, Attachment, Event, LinkAction, LinkEvent, Outbound, OutboundMessage, Request, Response,
};
use handfast_wire::v1;
use handfast_wire::v1::source_attached::Result as AttachResult;
use tokio::sync::mpsc;

use super::core_thread::Core;
use crate::limits::REMOTE_CONNECT_WITHIN;

/// A command from the state machine for one link.
#[derive(Debug)]
pub struct LinkCommand {
    pub remote: RemoteName,
    pub link: u64,
    pub order: LinkAction,
}

/// Routes commands to their links until the core thread ends. `name` is this queue manager's name as remotes know it.
pub async fn run_links(
    core: Core,
    secrets: Arc<Secrets>,
    name: Option<RemoteName>,
    mut link_commands: mpsc::UnboundedReceiver<LinkCommand>,
) {
    let mut links: BTreeMap<u64, mpsc::UnboundedSender<LinkAction>> = BTreeMap::new();
    while let Some(LinkCommand { remote, link, order }) = link_commands.recv().await {
        match order {
            LinkAction::Connect { address } => {
                links.retain(|_, orders| !orders.is_closed());
                // The forwarder limits what is in flight to a remote.
                let (orders, taken) = mpsc::unbounded_channel();
                links.insert(link, orders);
                let (core, secrets, name) = (core.clone(), Arc::clone(&secrets), name.clone());
                let link = Link { core, remote, link, name };
                tokio::spawn(async move {
                    if let Err(problem) = link.run(&address, &secrets, taken).await {
                        link.say(LinkEvent::Lost { problem }).await;
                    }
                });
            }
            LinkAction::Leave => drop(links.remove(&link)),
            order => {
                // If the connection was lost, its task reports that to the state machine.
                if let Some(orders) = links.get(&link) {
                    orders.send(order).ok();
                }
            }
        }
    }
}

struct Link {
    core: Core,
    remote: RemoteName,
    link: u64,
    name: Option<RemoteName>,
}

impl Link {
    async fn say(&self, word: LinkEvent) {
        self.core.event(Event::Remote { remote: self.remote.clone(), link: self.link, word }).await.ok();
    }

    /// Runs the link until the state machine closes it. A lost connection is an error.
    async fn run(
        &self,
        address: &str,
        secrets: &Secrets,
        mut orders: mpsc::UnboundedReceiver<LinkAction>,
    ) -> Result<(), String> {
        let session = connect(&self.remote, address, secrets).await?;
        self.say(LinkEvent::Met { manager: session.manager_id() }).await;
        let mut in_flight = FuturesOrdered::new();
        loop {
            tokio::select! {
                biased;
                Some(response) = in_flight.next() => {
                    let response: Result<v1::Delivered, RequestError> = response;
                    self.say(answered(response.map_err(text)?)?).await;
                }
                order = orders.recv() => match order {
                    Some(LinkAction::Attach { coordinator_identity, approach }) => {
                        let attach = attach_request(coordinator_identity, approach);
                        let attached = attached(in_time(session.attach(attach)).await?.map_err(text)?)?;
                        self.say(LinkEvent::Attached(attached)).await;
                    }
                    Some(LinkAction::Deliver(outbound)) => {
                        let deliver = self.deliver(&session, *outbound).await?;
                        in_flight.push_back(session.deliver(deliver).await.map_err(text)?);
                    }
                    Some(LinkAction::Connect { .. } | LinkAction::Leave) | None => return Ok(()),
                },
                () = session.lost() => return Err("the connection was lost".to_owned()),
            }
        }
    }

    async fn deliver(&self, session: &DeliverySession, outbound: Outbound) -> Result<v1::Deliver, String> {
        let mut bundles = Vec::with_capacity(outbound.bundles.len());
        for bundle in outbound.bundles {
            let mut messages = Vec::with_capacity(bundle.messages.len());
            for message in bundle.messages {
                messages.push(self.message(session, message).await?);
            }
            bundles.push(v1::DeliveryBundle { first: bundle.first, last: bundle.last, messages });
        }
        Ok(v1::Deliver {
            manager_id: outbound.source.into_bytes().to_vec().into(),
            queue: outbound.queue.as_str().to_owned(),
            band: u32::from(outbound.priority_level),
            leadership: outbound.leadership.into_bytes().to_vec().into(),
            follows: outbound.follows.map(place),
            written: outbound.written.map(place),
            bundles,
            version: handfast_wire::VERSION,
        })
    }

    async fn message(
        &self,
        session: &DeliverySession,
        message: OutboundMessage,
    ) -> Result<v1::DeliveredMessage, String> {
        use v1::new_message::Content;
        let OutboundMessage { id, mut properties, body, age, deliver_in, order_key, options, class, since_commit } =
            message;
        self.complete(&mut properties);
        let (content, too_large) = match body {
            Body::Inline(bytes) => (Content::Body(bytes), 0),
            Body::Apart { body, length } => match session.stage(self.read(body, length).await?).await {
                Ok(staged) => (Content::StagedBody(staged), 0),
                // Send only the length, so that the remote refuses this message in its response.
                Err(error) if error.code() == Some(RefusalCode::TooLarge) => (Content::Body(Bytes::new()), length),
                Err(error) => return Err(text(error)),
            },
        };
        let (properties, content, order_key) = (Some(properties.into()), Some(content), order_key.unwrap_or_default());
        let options = handfast_wire::encode_options(options.as_deref());
        let message =
            Some(v1::NewMessage { queue: String::new(), properties, content, deliver: None, order_key, options });
        let milliseconds = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let (age_ms, deliver_in_ms) = (milliseconds(age), deliver_in.map_or(0, milliseconds));
        let (since_commit_ms, acknowledgment_class) = (milliseconds(since_commit), handfast_wire::encode_class(class));
        Ok(v1::DeliveredMessage {
            id: id.to_string(),
            message,
            age_ms,
            too_large,
            deliver_in_ms,
            since_commit_ms,
            acknowledgment_class,
        })
    }

    /// Rewrites the name of the response queue so that it is valid at the remote.
    fn complete(&self, properties: &mut Properties) {
        let Some(queue) = &properties.response_queue else { return };
        let there = match queue.at_remote() {
            Some((queue, remote)) if remote == self.remote => Some(queue),
            Some(_) => None,
            None => self.name.as_ref().and_then(|name| QueueName::new(format!("{queue}@{name}")).ok()),
        };
        properties.response_queue = there.or_else(|| Some(queue.clone()));
    }

    /// Reads a large body from the store. The body is kept until the remote has responded for its message.
    async fn read(&self, body: BodyId, length: u64) -> Result<Bytes, String> {
        let mut whole = BytesMut::new();
        for part in 0.. {
            if whole.len() as u64 >= length {
                break;
            }
            let req = Request::Queue(leader::Request::ReadBody { body, part });
            match self.core.send_request(req).await.map_err(text)?.map_err(text)? {
                Response::Queue(leader::Response::BodyPart(bytes)) => whole.extend_from_slice(&bytes),
                _ => return Err("a body could not be read".to_owned()),
            }
        }
        Ok(whole.freeze())
    }
}

/// Looks up a remote's key, in the same places as database passwords (S14).
pub(super) async fn key_of(remote: &RemoteName, address: &str, secrets: &Secrets) -> Result<Option<String>, String> {
    let name = ResourceName::new(remote.as_str()).map_err(text)?;
    let key = service_key(secrets, &name, address).await.map_err(text)?;
    Ok(key.and_then(|key| String::from_utf8(key.as_bytes().to_vec()).ok()))
}

pub(super) fn malformed_key(remote: &RemoteName) -> String {
    let variable = ResourceName::new(remote.as_str()).map(|name| Secrets::variable_of(&name)).unwrap_or_default();
    format!("the key for {remote} in {variable} or the password file is not hfk_ and 64 hexadecimal digits")
}

pub(super) async fn connect(remote: &RemoteName, address: &str, secrets: &Secrets) -> Result<DeliverySession, String> {
    let key = key_of(remote, address, secrets).await?;
    match in_time(DeliverySession::connect(address, key.as_deref())).await? {
        Err(ConnectError::Request(error)) if key.is_none() && error.code() == Some(RefusalCode::AccessDenied) => {
            let remedy = secrets.missing_key_text(address).await;
            Err(format!("{error}. This server has no key for {remote}: {remedy}"))
        }
        Err(ConnectError::Key) => Err(malformed_key(remote)),
        result => result.map_err(text),
    }
}

pub(super) fn attach_request(identity: Identity, approach: Approach) -> v1::AttachSource {
    let approach = match approach {
        Approach::First => v1::attach_source::Approach::First,
        Approach::Again => v1::attach_source::Approach::Again,
        Approach::Adopt => v1::attach_source::Approach::Adopt,
    };
    v1::AttachSource {
        manager_id: identity.coordinator.0.into_bytes().to_vec().into(),
        incarnation: identity.incarnation.0,
        epoch: identity.epoch,
        approach: approach.into(),
    }
}

pub(super) async fn in_time<T>(request: impl Future<Output = T>) -> Result<T, String> {
    tokio::time::timeout(REMOTE_CONNECT_WITHIN, request).await.map_err(|_| "no answer in time".to_owned())
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn place(place: DeliveryPlace) -> v1::DeliveryPlace {
    v1::DeliveryPlace { leadership: place.leadership.into_bytes().to_vec().into(), sequence: place.sequence }
}

pub(super) fn attached(result: AttachResult) -> Result<Attached, String> {
    match result {
        AttachResult::Recorded => Ok(Attached::Recorded),
        AttachResult::Ahead => Ok(Attached::Ahead(Attachment { incarnation: Incarnation(0), epoch: 0 })),
        AttachResult::Unknown => Ok(Attached::Unknown),
        AttachResult::TooMany => Ok(Attached::TooMany),
        AttachResult::Unspecified => Err("the remote sent a response that this version does not support".to_owned()),
    }
}

fn answered(wire: v1::Delivered) -> Result<LinkEvent, String> {
    let refused = |wire: v1::BundleRefused| {
        let refusal = Refusal { reason: wire.reason.parse().map_err(text)?, text: wire.text };
        Ok(BundleRefused { bundle: wire.bundle, refusal })
    };
    Ok(LinkEvent::Answered {
        through: wire.through,
        refused: wire.refused.into_iter().map(refused).collect::<Result<_, String>>()?,
        gap: wire.gap.then_some(Gap { reached: wire.reached }),
        waits: (!wire.waits.is_empty()).then_some(wire.waits),
    })
}
