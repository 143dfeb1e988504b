//! Permissions that users lose on one path and have on another afterwards. If a plan delays gains, such a loss must wait
//! too, because in the gap the user's subscriptions would be suspended, and a remote's messages refused.

use handfast_protocol::{QueueName, Rights, UserName};

use crate::difference::{AccessChange, Comparison};
use crate::model::ADMINISTRATORS;
use crate::plan::{Request, Step};

impl Comparison<'_> {
    /// Returns `None` if the loss cannot wait, and otherwise the steps for that part of it which cannot.
    pub fn split_loss(&self, loss: &Request) -> Option<Vec<Step>> {
        let Comparison { file, server } = self;
        match loss {
            Request::Permission(Some(queue), AccessChange::Revoke(from, rights))
                if server.users.contains_key(from) || server.groups.contains_key(from) =>
            {
                let users = server.users.keys().chain(file.users.keys());
                let members = users.filter(|user| server.includes(from, user) || file.includes(from, user));
                let lost = members.fold(Rights::NONE, |lost, user| lost | (*rights & !self.final_rights(queue, user)));
                let request = Request::Permission(Some(queue.clone()), AccessChange::Revoke(from.clone(), lost));
                let early = (!lost.is_empty()).then(|| Step { changes: Vec::new(), request });
                (lost != *rights).then(|| early.into_iter().collect())
            }
            // Only an administrator sees all permissions of a group.
            Request::Membership { user, group, .. }
                if group.as_str() != ADMINISTRATORS && server.is_called_by_administrator() =>
            {
                let mut queues = server.queues.iter();
                let keeps_all = queues.all(|(name, queue)| {
                    queue.access.granted().get(group).is_none_or(|had| self.final_rights(name, user).include(*had))
                });
                keeps_all.then(Vec::new)
            }
            _ => None,
        }
    }

    /// What the user may do at least with an existing queue, after the plan.
    fn final_rights(&self, queue: &QueueName, user: &UserName) -> Rights {
        let Comparison { file, server } = self;
        let wanted = file.queues.get(queue).filter(|queue| queue.access.permissions.is_some());
        let groups = if file.users.get(user).is_some_and(|user| user.groups.is_some()) { file } else { server };
        let granted = wanted.unwrap_or(&server.queues[queue]).access.granted().into_iter();
        granted.filter(|(grantee, _)| groups.includes(grantee, user)).fold(Rights::NONE, |all, (_, more)| all | more)
    }
}
