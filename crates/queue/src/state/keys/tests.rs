//! Tests of the layout and the order of the storage keys.

use proptest::prelude::*;

use super::*;

fn message_keys() -> impl Strategy<Value = MessageKey> {
    (any::<u32>(), 0..PRIORITY_LEVELS, any::<u64>()).prop_map(|(queue, priority_level, sequence)| MessageKey {
        queue: QueueId(queue),
        priority_level,
        sequence,
    })
}

fn order_keys() -> impl Strategy<Value = QueueKey> {
    any::<(u32, [u8; 16])>().prop_map(|(queue, hash)| QueueKey { queue: QueueId(queue), hash: KeyHash(hash) })
}

fn xids() -> impl Strategy<Value = Xid> {
    let part = || prop::collection::vec(any::<u8>(), 0..=64);
    (any::<u32>(), part(), part()).prop_map(|(format_id, gtrid, bqual)| Xid {
        format_id,
        gtrid: Gtrid::new(gtrid).unwrap(),
        bqual: Bqual::new(bqual).unwrap(),
    })
}

fn names() -> impl Strategy<Value = ProducerName> {
    "[a-zß-ü0-9 ]{1,60}".prop_map(|name| ProducerName::new(name).unwrap())
}

fn streams() -> impl Strategy<Value = StreamKey> {
    let parts = (any::<u128>(), 0..PRIORITY_LEVELS, "[a-z@ß]{0,40}");
    parts.prop_map(|(source, priority_level, queue)| StreamKey {
        source: Uuid::from_u128(source),
        priority_level,
        queue,
    })
}

/// One strategy for every kind: a new kind without its row here fails `every_kind_is_drawn`.
fn keys() -> impl Strategy<Value = Key> {
    let ids =
        any::<(u128, u64)>().prop_map(|(manager, ordinal)| MessageId { manager: Uuid::from_u128(manager), ordinal });
    prop_oneof![
        message_keys().prop_map(Key::Message),
        any::<(u64, u32)>().prop_map(|(body, part)| Key::BodyPart(BodyId(body), part)),
        Just(Key::Meta),
        any::<u32>().prop_map(|queue| Key::Queue(QueueId(queue))),
        any::<u32>().prop_map(|queue| Key::Counters(QueueId(queue))),
        message_keys().prop_map(Key::Status),
        (any::<u64>(), message_keys()).prop_map(|(time, key)| Key::Time(Timestamp(time), key)),
        ids.clone().prop_map(Key::HeldAtRemote),
        any::<u64>().prop_map(Key::LostInputs),
        (ids, prop::option::of(message_keys()))
            .prop_map(|(id, key)| key.map_or(Key::Place(id), |key| Key::PlaceAt(id, key))),
        (any::<u32>(), "[a-z]{1,48}")
            .prop_map(|(queue, name)| Key::ReturnQueue(QueueId(queue), RemoteName::new(name).unwrap())),
        xids().prop_map(Key::Branch),
        xids().prop_map(Key::Held),
        xids().prop_map(Key::Foreign),
        any::<Option<u64>>().prop_map(|number| number.map_or(Key::NextPending, Key::Pending)),
        any::<u64>().prop_map(Key::WaitingSends),
        Just(Key::LostSenders),
        any::<(u128, u64, u64, Option<(u128, u64)>)>().prop_map(|(id, epoch, sequence, message)| {
            let sender = SenderId { coordinator: CoordinatorId(Uuid::from_u128(id)), epoch, sequence };
            let message = message.map(|(manager, ordinal)| MessageId { manager: Uuid::from_u128(manager), ordinal });
            message.map_or(Key::LostSender(sender), |message| Key::Tombstone(TombstoneId { sender, message }))
        }),
        any::<[u8; 16]>().prop_map(|row| Key::SentRow(RowDigest(row))),
        (0..2_usize, any::<u64>()).prop_map(|(ring, slot)| Key::Slot(RingKind::ALL[ring], slot)),
        any::<[u8; 16]>().prop_map(|row| Key::Send(SendId::Row(RowDigest(row)))),
        any::<u64>().prop_map(|ordinal| Key::Send(SendId::Message(ordinal))),
        order_keys().prop_map(Key::Appended),
        any::<(u64, u32)>().prop_map(|(stage, part)| Key::Stage(StageId(stage), part)),
        any::<u64>().prop_map(|body| Key::StagedBody(BodyId(body))),
        names().prop_map(Key::Producer),
        (names(), any::<u64>()).prop_map(|(name, sequence)| Key::ProducerResult(name, sequence)),
        Just(Key::Leadership),
        Just(Key::Generated),
        "[a-z0-9_-]{1,48}".prop_map(|name| Key::Remote(RemoteName::new(name).unwrap())),
        any::<u32>().prop_map(|queue| Key::Outgoing(QueueId(queue))),
        streams().prop_map(Key::Stream),
        (streams(), any::<u64>()).prop_map(|(stream, number)| Key::Refusal(stream, number)),
        any::<u64>().prop_map(|group| Key::Group(GroupId(group))),
        xids().prop_map(Key::HeldKeys),
        Just(Key::Temporary),
        order_keys().prop_map(Key::Front),
        (order_keys(), any::<u64>(), any::<Option<(u8, u64)>>())
            .prop_map(|(key, rank, place)| Key::Follower(key, Turn { rank, place })),
        prop_oneof![message_keys(), message_keys().prop_map(|key| MessageKey { priority_level: 4, ..key })]
            .prop_map(Key::First),
        any::<[u32; 2]>()
            .prop_map(|ids| Key::Subscription(SubscriptionId { topic: QueueId(ids[0]), queue: QueueId(ids[1]) })),
        any::<u64>().prop_map(|body| Key::References(BodyId(body))),
        any::<u32>().prop_map(|queue| Key::DeadLetterChoice(QueueId(queue))),
        any::<u32>().prop_map(|queue| Key::RemoteTopic(QueueId(queue))),
        Just(Key::Replays),
        any::<u64>().prop_map(Key::ReplayOrder),
        any::<([u8; 40], u32)>()
            .prop_map(|(id, queue)| Key::ReplayCounts(GlobalId::from_bytes(&id).unwrap(), QueueId(queue))),
        any::<u64>().prop_map(Key::Receipt),
        any::<u64>().prop_map(Key::ReplaySlot),
        names().prop_map(Key::Idempotency),
        (any::<u64>(), names()).prop_map(|(time, id)| Key::IdempotencyTime(Timestamp(time), id)),
    ]
}

proptest! {
    #[test]
    fn round_trips(key in keys()) {
        let bytes = key.encode();
        prop_assert_eq!(Key::decode(key.family(), &bytes), Some(key));
    }

    #[test]
    fn any_bytes_are_a_key_or_none(bytes in prop::collection::vec(any::<u8>(), 0..40), kind in 0x20..0x60u8) {
        let prefixed: Vec<u8> = std::iter::once(kind).chain(bytes).collect();
        for family in Family::ALL {
            if let Some(key) = Key::decode(family, &prefixed) {
                prop_assert_eq!(key.encode(), prefixed.clone());
            }
        }
    }

    #[test]
    fn messages_order_by_queue_level_sequence(one in message_keys(), other in message_keys()) {
        prop_assert_eq!(Key::Message(one).encode().cmp(&Key::Message(other).encode()), one.cmp(&other));
    }

    #[test]
    fn the_index_of_times_is_in_order(one in any::<u64>(), other in any::<u64>(), key in message_keys()) {
        let at = |time| Key::Time(Timestamp(time), key).encode();
        prop_assert_eq!(at(one).cmp(&at(other)), one.cmp(&other));
    }
}

#[test]
fn every_kind_is_drawn() {
    use proptest::strategy::ValueTree;
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let drawn: std::collections::BTreeSet<u8> = (0..1000)
        .map(|_| keys().new_tree(&mut runner).unwrap().current())
        .filter(|key| key.family() == Family::State)
        .map(|key| key.encode()[0])
        .collect();
    assert_eq!(drawn, KeyKind::ALL.iter().copied().map(|kind| kind as u8).collect());
}
