//! Receives of several messages, or of the messages that have a key or match a selector.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::limits::RECEIVE_MESSAGES_MAX;
use handfast_protocol::{Selector, check_order_key};
use handfast_wire::{Malformed, v1};

use crate::error::{RefusalCode, Refused, RequestError};
use crate::limits::{GROUP_IDS_PER_MESSAGE, TRANSACTION_TIMEOUT_DEFAULT};
use crate::receive::millis;
use crate::session::{Answer, Ask, Session, expect_response};

/// Options for [`Transaction::receive_with`](crate::Transaction::receive_with) and
/// [`Handfast::begin_receive_with`](crate::Handfast::begin_receive_with). The default is one message of any key, without
/// waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceiveOptions {
    pub(crate) max: usize,
    pub(crate) wait: Duration,
    pub(crate) key: Option<Bytes>,
    pub(crate) selector: Option<Selector>,
    pub(crate) timeout: Option<Duration>,
    hold: bool,
    ids_per_message: u32,
}

impl Default for ReceiveOptions {
    fn default() -> ReceiveOptions {
        ReceiveOptions {
            max: 1,
            wait: Duration::ZERO,
            key: None,
            selector: None,
            timeout: None,
            hold: false,
            ids_per_message: 0,
        }
    }
}

impl ReceiveOptions {
    pub fn new() -> ReceiveOptions {
        ReceiveOptions::default()
    }

    /// Receives up to `max` messages, from 1 to 1,000. The receive waits only for the first one. It returns fewer if
    /// they would exceed 3 MiB, and it returns a message that has failed before alone.
    #[must_use]
    pub fn max(self, max: usize) -> ReceiveOptions {
        ReceiveOptions { max, ..self }
    }

    /// Waits up to this long for the first message.
    #[must_use]
    pub fn wait(self, wait: Duration) -> ReceiveOptions {
        ReceiveOptions { wait, ..self }
    }

    /// Receives only messages of this key. In a queue with [`Order::Correlation`](crate::Order::Correlation), the key is
    /// the correlation id. A queue in strict order refuses the receive.
    #[must_use]
    pub fn key(self, key: impl AsRef<[u8]>) -> ReceiveOptions {
        ReceiveOptions { key: Some(Bytes::copy_from_slice(key.as_ref())), ..self }
    }

    /// Receives only messages that match, such as `"region = 'emea'".parse()?`. The server searches the queue to its end,
    /// even if that takes longer than the wait.
    #[must_use]
    pub fn selector(self, selector: Selector) -> ReceiveOptions {
        ReceiveOptions { selector: Some(selector), ..self }
    }

    /// Sets the timeout of the transaction that the receive begins, counted from its first message. The default is 60
    /// seconds. Not allowed inside a transaction.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> ReceiveOptions {
        ReceiveOptions { timeout: Some(timeout), ..self }
    }

    /// Keeps the messages locked after a timeout until the transaction is ended, if their queue has an order or
    /// `max-active` (P171). Used by workers and the HTTP API.
    #[doc(hidden)]
    #[must_use]
    pub fn hold(self) -> ReceiveOptions {
        ReceiveOptions { hold: true, ..self }
    }

    pub(crate) fn for_group(self, max: usize) -> ReceiveOptions {
        ReceiveOptions { max, ids_per_message: GROUP_IDS_PER_MESSAGE, ..self }
    }

    /// Fails for options that the server would refuse, or would not understand.
    pub(crate) fn validate(&self, begins: bool) -> Result<(), RequestError> {
        if !(1..=RECEIVE_MESSAGES_MAX).contains(&self.max) {
            return Err(invalid(Malformed::ReceiveCount(self.max)));
        }
        if self.timeout.is_some() && !begins {
            return Err(invalid("the transaction already has a timeout; receive without one"));
        }
        if self.key.is_some() && self.selector.is_some() {
            return Err(invalid(Malformed::KeyAndSelector));
        }
        self.key.as_ref().map_or(Ok(()), check_order_key).map_err(invalid)
    }

    /// Sends the request in `transaction`, or with a begin if that is `None`. Out-of-line bodies are still missing from
    /// the response.
    pub(crate) async fn request(
        self,
        session: &Session,
        transaction: Option<v1::Transaction>,
        queue: &str,
    ) -> Result<Result<v1::ReceivedMany, v1::NoMessage>, RequestError> {
        let timeout_ms = millis(self.timeout.unwrap_or(TRANSACTION_TIMEOUT_DEFAULT));
        let begin = transaction.is_none().then_some(v1::Begin { timeout_ms, after: String::new(), hold: self.hold });
        let (queue, wait_ms) = (queue.to_owned(), millis(self.wait));
        let selector = self.selector.as_ref().map(ToString::to_string).unwrap_or_default();
        let (max, order_key) = (self.max as u32, self.key.unwrap_or_default());
        let request = v1::ReceiveMany {
            transaction,
            queue,
            wait_ms,
            begin,
            max,
            order_key,
            selector,
            ids_per_message: self.ids_per_message,
            ..v1::ReceiveMany::default()
        };
        match session.send_request(Ask::ReceiveMany(request)).await? {
            Answer::NoMessage(none) => Ok(Err(none)),
            response => expect_response!(session, response, ReceivedMany, "receive many").map(Ok),
        }
    }
}

pub fn invalid(why: impl Display) -> RequestError {
    RequestError::Refused(Refused { code: RefusalCode::Invalid, text: why.to_string(), expected: 0 })
}
