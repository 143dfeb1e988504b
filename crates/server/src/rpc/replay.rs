//! Moves the messages of a database's lost commits out of a journal, one page of commits at a time (P148).

use handfast_coordinator as coordinator;
use handfast_protocol::{QueueName, QueuePart, ResourceName};
use handfast_queue::leader;
use handfast_state_machine::{Request, Response};
use handfast_wire::v1;
use handfast_wire::v1::refusal::Code;

use super::convert;
use super::unary::AdminService;
use crate::auth::authenticator::Principal;

impl AdminService {
    /// A moved message has left the journal, so a repeated request continues an interrupted one.
    pub(super) async fn move_lost(
        &self,
        (journal, to): (&QueueName, &QueueName),
        resource: &ResourceName,
        principal: &Principal,
    ) -> Result<v1::Reply, Box<v1::Reply>> {
        let expected = journal.whole().with(QueuePart::Journal);
        if *journal != expected {
            let text = format!("only a journal has the messages of lost commits; move them from {expected}");
            return Err(Box::new(convert::refused(Code::Invalid, text)));
        }
        let (mut total, mut first) = (v1::Moved::default(), 0);
        loop {
            let list = Request::Coordinator(coordinator::Request::ListLost { name: resource.clone(), first });
            let Response::Coordinator(coordinator::Response::Lost(Some(page))) = self.step(list, principal).await?
            else {
                return Ok(v1::Reply { answer: Some(v1::reply::Answer::Moved(total)) });
            };
            first = page.next;
            let moves = Request::Queue(leader::Request::MoveQueue {
                name: journal.clone(),
                to: to.clone(),
                count: None,
                since: Some(page.from),
                before: Some(page.to),
                received_by: Some(page.ids.into()),
            });
            if let Response::Queue(leader::Response::Moved { moved, held, .. }) = self.step(moves, principal).await? {
                (total.moved, total.held) = (total.moved + moved, total.held.max(held));
            }
        }
    }
}
