//! The sends of a worker's group that wait for its commit, with the ids that its receive has reserved (Q40).

use handfast_protocol::MessageId;
use handfast_wire::v1;

use crate::limits::SEND_BYTES_MAX;
use crate::session::message_weight;

#[derive(Debug, Default)]
pub(crate) struct SendBuffer {
    unused_ids: std::vec::IntoIter<MessageId>,
    messages: Vec<v1::NewMessage>,
    bytes: usize,
}

impl SendBuffer {
    pub fn new(reserved_ids: Vec<MessageId>) -> SendBuffer {
        SendBuffer { unused_ids: reserved_ids.into_iter(), ..SendBuffer::default() }
    }

    /// Takes the messages and returns their ids, unless they need more ids than are left, or a second request.
    pub fn append(&mut self, messages: &mut Vec<v1::NewMessage>) -> Option<Vec<MessageId>> {
        const ID_BYTES: usize = 56;
        let bytes = self.bytes + messages.iter().map(|message| message_weight(message) + ID_BYTES).sum::<usize>();
        if messages.len() > self.unused_ids.len() || bytes > SEND_BYTES_MAX {
            return None;
        }
        let ids: Vec<_> = self.unused_ids.by_ref().take(messages.len()).collect();
        for (message, id) in messages.drain(..).zip(&ids) {
            self.messages.push(v1::NewMessage { reserved_id: id.to_string(), ..message });
        }
        self.bytes = bytes;
        Some(ids)
    }

    pub fn remove_send_row(&mut self, number: u32) {
        self.messages.iter_mut().rev().take_while(|it| it.send_row == number).for_each(|it| it.send_row = 0);
    }

    pub fn take(&mut self) -> Vec<v1::NewMessage> {
        self.bytes = 0;
        std::mem::take(&mut self.messages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_send_that_does_not_fit_is_left_whole() {
        let id = |ordinal| format!("{}-{ordinal}", "5".repeat(32)).parse::<MessageId>().unwrap();
        let content = Some(v1::new_message::Content::Body(vec![0; SEND_BYTES_MAX / 2].into()));
        let large = vec![v1::NewMessage { content, ..Default::default() }];
        let (mut buffer, mut second) = (SendBuffer::new(vec![id(1), id(2)]), large.clone());
        assert_eq!(buffer.append(&mut vec![v1::NewMessage::default(); 3]), None);
        assert_eq!(buffer.append(&mut large.clone()), Some(vec![id(1)]));
        assert_eq!((buffer.append(&mut second), &second), (None, &large));
        assert_eq!(buffer.take()[0].reserved_id, id(1).to_string());
        assert_eq!(buffer.append(&mut second), Some(vec![id(2)]));
    }
}
