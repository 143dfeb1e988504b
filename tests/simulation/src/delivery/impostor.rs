//! Checks that a user of `berlin` cannot fetch `plant`'s messages by using its name or its id (P86, A50).

use handfast_access as access;
use handfast_coordinator::Identity;
use handfast_protocol::{CoordinatorId, Incarnation, UserId, UserName};
use handfast_state_machine::{Approach, RemoteRequest, Request};
use uuid::Uuid;

use super::checks::hold;
use super::wire::{fetch, plant};
use super::{Ends, Violation};

impl Ends {
    pub(super) fn check_impostors(&mut self) -> Result<(), Violation> {
        if self.berlin.node.state().queue.remote(&plant()).is_none() {
            return Ok(());
        }
        let name = UserName::new("guest").expect("it is a name");
        let add = access::Request::Add { name: name.clone(), kind: access::Kind::User, groups: Vec::new(), key: None };
        self.berlin.accepts(UserId::ADMINISTRATOR, self.now, Request::Access(add));
        let guest = self.berlin.node.state().access.id_of(&name).expect("it was added");
        for id in [3, 1] {
            let coordinator_identity =
                Identity { coordinator: CoordinatorId(Uuid::from_u128(id)), incarnation: Incarnation(9), epoch: 1 };
            let attach = RemoteRequest::Attach { coordinator_identity, approach: Approach::Adopt, name: Some(plant()) };
            let answers =
                [attach, fetch(id, None)].map(|req| self.berlin.accepts(guest, self.now, Request::Remote(req)));
            hold(answers == [true, false], "A50", || {
                format!("the attach and the fetch with the id {id}: {answers:?}")
            })?;
        }
        Ok(())
    }
}
