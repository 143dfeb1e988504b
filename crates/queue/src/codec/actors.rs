//! Serialization of the user who has chosen a queue's dead-letter queue, and of suspended subscribers.

use bytes::Bytes;
use handfast_protocol::{QueueName, UserId};

use super::parts::queue_name;
use super::{Unreadable, read, write};
use crate::state::DeadLetterChoice;

pub(crate) fn encode_choice(DeadLetterChoice { user, target, is_permitted }: &DeadLetterChoice) -> Bytes {
    write(&(user.0, target.as_str(), is_permitted), 32)
}

pub(crate) fn decode_choice(bytes: &[u8]) -> Result<DeadLetterChoice, Unreadable> {
    let (user, target, is_permitted) = read(bytes)?;
    Ok(DeadLetterChoice { user: UserId(user), target: queue_name(target)?, is_permitted })
}

pub(crate) fn encode_subscribers(names: &[QueueName]) -> Bytes {
    write(&names.iter().map(QueueName::as_str).collect::<Vec<_>>(), 32)
}

pub(crate) fn decode_subscribers(bytes: &[u8]) -> Result<Vec<QueueName>, Unreadable> {
    let names: Vec<&str> = read(bytes)?;
    names.into_iter().map(queue_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::more::{more_of, more_pairs};
    use crate::codec::parts::BodyRecord;
    use crate::{Actor, Command, MessageKey, More, Moved, QueueId, decode_command, encode_command};

    const USER: UserId = UserId(16);

    #[test]
    fn the_stored_forms_of_actors_stay() {
        let choice = DeadLetterChoice { user: USER, target: queue_name("q").unwrap(), is_permitted: true };
        assert_eq!(encode_choice(&choice)[..], [1, 16, 1, b'q', 1]);
        assert_eq!(decode_choice(&encode_choice(&choice)), Ok(choice));

        let from = MessageKey { queue: QueueId(2), priority_level: 4, sequence: 7 };
        let moved = Moved { from, size: 9, rejected: None, by: Some(USER) };
        assert_eq!(write(&BodyRecord::from(&moved), 0)[..], [1, 5, 2, 4, 7, 9, 16]);

        for (actor, pair) in [(Actor::User(USER), (27, vec![16])), (Actor::Requester("b".into()), (28, vec![1, b'b']))]
        {
            let more =
                More { requester: Some("a".into()), actor: Some(actor), returned_by: Some(USER), ..More::default() };
            assert_eq!(more_pairs(&more), [(26, vec![1, b'a']), pair, (29, vec![16])]);
            assert_eq!(more_of(more_pairs(&more)), Ok(more.boxed()));
        }
    }

    #[test]
    fn a_command_names_one_user() {
        let by = |command| Command::By { user: USER, command: Box::new(command) };
        let encoded = |command: &Command| {
            let mut bytes = Vec::new();
            encode_command(command, &mut bytes);
            Bytes::from(bytes)
        };
        let command = by(Command::ReturnDeadLetters { messages: Vec::new(), to: None });
        assert_eq!(encoded(&command)[..], [1, 24, 16, 4, 1, 14, 0, 0]);
        assert_eq!(decode_command(&encoded(&command)).unwrap(), command);
        assert!(decode_command(&encoded(&by(command))).is_err());
    }
}
