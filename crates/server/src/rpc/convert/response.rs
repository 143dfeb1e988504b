//! Encodes the state machine's responses.

use handfast_queue::leader;
use handfast_queue::state::ProducerPlace;
use handfast_state_machine::Answer;
use handfast_wire::v1;
use handfast_wire::v1::reply::Answer as Wire;

use super::dead_letters::encode_group;
use super::queues::encode_queue;
use super::receiving::encode_received;
use super::transactions::{encode_begun, encode_foreign};
use super::{access, branches, remotes, transactions};

/// Encodes a response from the state machine.
pub fn reply(answer: Answer) -> v1::Reply {
    let answer = match answer {
        Answer::Queue(answer) => encode_queue_response(answer),
        Answer::Coordinator(answer) => transactions::encode_response(answer),
        Answer::Access(answer) => access::encode_response(answer),
        Answer::Begun { id, deadline, received: message } => Wire::Received(Box::new(v1::Received {
            begun: Some(encode_begun(id, deadline)),
            ..encode_received(*message)
        })),
        Answer::Recovered(xids) => Wire::Branches(branches::encode_xids(&xids)),
        Answer::Foreign(branches) => {
            Wire::Transactions(v1::Transactions { transactions: branches.iter().map(encode_foreign).collect() })
        }
        Answer::Attached(attached) => remotes::encode_attached(attached),
        Answer::Remote(answer) => remotes::encode_response(answer),
    };
    v1::Reply { answer: Some(answer) }
}

fn encode_queue_response(answer: leader::Answer) -> Wire {
    use leader::Answer;
    match answer {
        Answer::Done => Wire::Done(v1::Done::default()),
        Answer::Queues(queues) | Answer::Found { page: queues, .. } => {
            Wire::Queues(v1::Queues { queues: queues.iter().map(encode_queue).collect() })
        }
        Answer::Queue(view) => Wire::Queues(v1::Queues { queues: vec![encode_queue(&view)] }),
        Answer::Purged { removed, on_their_way } => Wire::Purged(v1::Purged { removed, on_their_way }),
        Answer::Moved { moved, held } => Wire::Moved(v1::Moved { moved, held }),
        Answer::Sent { ids, repeated } => Wire::Sent(v1::Sent::of(&ids, repeated)),
        Answer::Staged { body } => Wire::Staged(v1::Staged { body: body.0 }),
        Answer::Producer(ProducerPlace { epoch, next, mark }) => {
            Wire::Producer(v1::Producer { known: true, epoch, next, mark })
        }
        Answer::UnknownProducer => Wire::Producer(v1::Producer::default()),
        Answer::Received(message) => Wire::Received(Box::new(encode_received(*message))),
        Answer::NoMessage => Wire::NoMessage(v1::NoMessage {}),
        Answer::Peeked(messages) => {
            Wire::Peeked(v1::Peeked { messages: messages.into_iter().map(encode_received).collect() })
        }
        Answer::Groups { groups, older } => Wire::DeadLetterGroups(v1::DeadLetterGroups {
            groups: groups.into_iter().map(encode_group).collect(),
            older,
        }),
        Answer::BodyPart(bytes) => Wire::BodyPart(v1::BodyPart { bytes }),
        Answer::Voted(vote) => Wire::Voted(v1::Voted { vote: v1::PrepareVote::from(vote).into() }),
        Answer::Branches(xids) => Wire::Branches(branches::encode_xids(&xids)),
        Answer::Taken(taken) => remotes::encode_delivered(*taken),
    }
}
