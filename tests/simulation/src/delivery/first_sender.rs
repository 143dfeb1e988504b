//! Checks that a user without grants cannot send to a remote queue, before or after its first message (S25, A50).

use handfast_access as access;
use handfast_protocol::{UserId, UserName};
use handfast_queue::leader;
use handfast_state_machine::Request;
use handfast_test_requests::peek_request;

use super::Violation;
use super::ends::{Ends, message, queue};

impl Ends {
    pub(super) fn check_first_sender(&mut self) -> Result<(), Violation> {
        let name = UserName::new("guest").expect("it is a name");
        let add = access::Request::Add { name: name.clone(), kind: access::Kind::User, groups: Vec::new(), key: None };
        self.plant.accepts(UserId::ADMINISTRATOR, self.now, Request::Access(add));
        let guest = self.plant.node.state().access.id_of(&name).expect("it was added");
        let payroll = || queue("payroll@berlin");
        let send = || {
            let messages = vec![message("payroll@berlin", 0)];
            Request::Queue(leader::Request::Send { xid: None, producer: None, messages })
        };
        let first = self.plant.accepts(guest, self.now, send());
        self.plant.accepts(UserId::ADMINISTRATOR, self.now, send());
        // The same has to follow from the log.
        let kept = self.draw(4) as usize;
        self.plant.crash(self.now, 0, kept);
        let peek = peek_request(payroll(), 1, 1);
        let purge = leader::Request::Purge { name: payroll(), to_dead_letter: false, within: None };
        let later =
            [send(), Request::Queue(peek), Request::Queue(purge)].map(|req| self.plant.accepts(guest, self.now, req));
        if !first && later == [false; 3] {
            return Ok(());
        }
        Err(Violation {
            property: "A50",
            fact: format!("the first send: {first}; a send, a peek and a purge: {later:?}"),
        })
    }
}
