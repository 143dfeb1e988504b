//! Fuzzes the frames and the messages that an AMQP broker sends.

use bytes::{Bytes, BytesMut};
use handfast_connector_amqp::{Frame, from_amqp, has_decimal_header, identity, legacy_identity, to_amqp};
use handfast_protocol::MessageId;

/// A message that is accepted can be sent to a broker again, and comes back with its body and its properties.
pub fn check(bytes: &[u8]) {
    let mut input = BytesMut::from(bytes);
    while let Ok(Some(_)) = <Frame>::take(&mut input) {}
    assert!(identity(bytes).is_none_or(|parts| parts.concat().len() <= bytes.len()));
    assert!(legacy_identity(bytes).ok().flatten().is_none_or(|identity| identity.len() == bytes.len()));
    assert!(!has_decimal_header(bytes).unwrap_or(false) || bytes.contains(&b'D'));

    let Ok(first) = from_amqp(&Bytes::copy_from_slice(bytes), false) else { return };
    let id = MessageId { manager: Default::default(), ordinal: 1 };
    let sent =
        to_amqp(id, &first.properties, first.order_key.as_deref(), &first.body, None).expect("it came from AMQP");
    let second = from_amqp(&sent, false).expect("we encoded it");
    assert_eq!((&second.body, &second.order_key), (&first.body, &first.order_key));
    let [first, second] = [first, second].map(|message| {
        let mut properties = message.properties;
        properties.extension.retain(|(name, _)| !name.starts_with("handfast-"));
        // Of headers with the same name, one is sent.
        properties.extension.iter_mut().for_each(|(_, value)| value.clear());
        properties.extension.sort();
        properties.extension.dedup();
        properties
    });
    assert_eq!(first, second);
}
