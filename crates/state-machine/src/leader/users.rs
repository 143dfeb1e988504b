//! Handles requests about users and permissions: resolves names, proposes the change, and revokes waiting receives.

use handfast_access as access;
use handfast_access::On;
use handfast_protocol::{Caller, CoordinatorId, QueueName, RequestId, Rights, UserId, UserName};
use handfast_queue::QueueId;
use handfast_queue::manager::RequestRefused;
use handfast_store::StoreError;

use super::Leader;
use super::continuation::Continuation;
use super::judging::{is_of_remote, rights_on_part};
use crate::command::Command;
use crate::event::Action;
use crate::request::{Answer, Denied, Refusal};
use crate::scene::Scene;

impl Leader {
    pub(super) fn ask_access(
        &mut self,
        scene: Scene<'_>,
        caller: Caller,
        ask: access::Request,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let request = caller.request;
        let opening = self.open_for_grant(scene, &ask, out)?;
        match understand(scene, caller.user, ask, opening) {
            Ok(Understood::Change(command)) => {
                let continuation = Continuation::Access { request: Some(request) };
                self.propose(scene, Command::Access(command), continuation, out);
            }
            Ok(Understood::Known(answer)) => {
                out.push(Action::Answer { request, answer: Ok(Answer::Access(answer)) });
            }
            Err(refusal) => out.push(Action::Answer { request, answer: Err(refusal) }),
        }
        Ok(())
    }

    /// Creates the outgoing queue that a grant names, if no message has created it yet (S25). The grant follows in the
    /// log.
    fn open_for_grant(
        &mut self,
        scene: Scene<'_>,
        ask: &access::Request,
        out: &mut Vec<Action>,
    ) -> Result<Option<QueueId>, StoreError> {
        let (access::Request::Grant { on: Some(queue), to, .. } | access::Request::SetOwner { queue, owner: to }) = ask
        else {
            return Ok(None);
        };
        if scene.state.access.id_of(to).is_none() {
            return Ok(None);
        }
        let mut actions = Vec::new();
        let opening = self.manager.open_ahead(&scene.state.queue, scene.store, scene.now, queue, &mut actions);
        self.carry_manager(scene, actions, out)?;
        Ok(opening)
    }

    /// Binds a coordinator id to the first user who attaches with it (S9).
    pub(super) fn bind_coordinator(
        &mut self,
        scene: Scene<'_>,
        user: UserId,
        coordinator: CoordinatorId,
        out: &mut Vec<Action>,
    ) {
        let access = &scene.state.access;
        if access.user_of_coordinator(coordinator).is_none() && !access.is_administrator(user) {
            let command = Command::Access(access::Command::BindCoordinator { coordinator, user });
            self.propose(scene, command, Continuation::Access { request: None }, out);
        }
    }

    /// Handles the result of a change to users or permissions. Waiting receives of a user who has lost the permission
    /// to receive are refused (S6).
    pub(super) fn access_applied(
        &mut self,
        scene: Scene<'_>,
        request: Option<RequestId>,
        result: Result<access::Done, access::Refused>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if result.is_ok() {
            let may_receive = |user, queue: QueueId| match queue {
                QueueId::DEAD_LETTER => {
                    scene.state.access.rights(user, On::MANAGER).include(Rights::RECEIVE_DEAD_LETTER)
                }
                queue => {
                    let rights = rights_on_part(queue.part(), Rights::RECEIVE_MESSAGE);
                    scene.state.access.rights(user, On(queue.whole().0)).include(rights)
                }
            };
            let mut actions = Vec::new();
            let queues = &scene.state.queue;
            self.manager.withdraw(queues, scene.store, scene.now, &may_receive, &mut actions)?;
            self.carry_manager(scene, actions, out)?;
        }
        if let Some(request) = request {
            let answer = result.map(|_| Answer::Access(access::Answer::Done)).map_err(Refusal::Access);
            out.push(Action::Answer { request, answer });
        }
        Ok(())
    }
}

/// A request whose names are resolved to ids.
enum Understood {
    Change(access::Command),
    Known(access::Answer),
}

/// `opening`: the id of the queue that the request names, if that queue is being created.
fn understand(
    scene: Scene<'_>,
    caller: UserId,
    ask: access::Request,
    opening: Option<QueueId>,
) -> Result<Understood, Refusal> {
    use access::{Command, Request};
    let place = |on: Option<&QueueName>| opening.map_or_else(|| place(scene, on), |queue| Ok(On(queue.0)));
    let member = |name: &UserName| {
        let id = scene.state.access.id_of(name);
        id.ok_or_else(|| Refusal::Access(access::Refused::Unknown { name: name.clone() }))
    };
    // Only administrators may change administrators. Otherwise a user who may add keys could add one to an
    // administrator.
    let changeable = |name: &UserName| match member(name)? {
        id if id == UserId::ADMINISTRATORS || scene.state.access.is_administrator(id) => {
            only_administrators(scene, caller).map(|()| id)
        }
        id => Ok(id),
    };
    Ok(Understood::Change(match ask {
        Request::Add { name, kind, groups, key } => {
            let groups = groups.iter().map(changeable).collect::<Result<_, _>>()?;
            Command::Add { name, kind, groups, key }
        }
        Request::Remove { name, heir } => {
            Command::Remove { member: changeable(&name)?, heir: heir.as_ref().map(member).transpose()? }
        }
        Request::Join { name, group } => Command::Join { member: changeable(&name)?, group: changeable(&group)? },
        Request::Leave { name, group } => Command::Leave { member: changeable(&name)?, group: changeable(&group)? },
        Request::AddKey { user, key } => Command::AddKey { user: changeable(&user)?, key },
        Request::RemoveKey { user, key } => {
            let id = changeable(&user)?;
            let mut own = scene.state.access.keys().filter(|(_, found)| found.user == id).map(|(hash, _)| *hash);
            let found = own.find(|hash| !key.is_empty() && hash.to_string() == key);
            Command::RemoveKey { key: found.ok_or(Refusal::Access(access::Refused::UnknownKey))? }
        }
        Request::BindCertificate { name, user } => {
            // The certificate may currently be bound to an administrator.
            if let Some(before) = scene.state.access.user_of_certificate(&name) {
                changeable(&scene.state.access.name_of(before))?;
            }
            Command::BindCertificate { name, user: user.as_ref().map(changeable).transpose()? }
        }
        Request::Grant { on, to, give, take } => {
            Command::Grant { to: member(&to)?, on: place(on.as_ref())?, give, take }
        }
        Request::SetOwner { queue, owner } => Command::SetOwner { owner: member(&owner)?, on: place(Some(&queue))? },
        Request::ListMembers => return Ok(Understood::Known(access::Answer::Members(members(scene)))),
        Request::ShowRights { on } => {
            let rights = match place(on.as_ref()) {
                Err(_) if on.is_some_and(|name| is_of_remote(scene, &name)) => vec![administrators_own(scene)],
                on => rights(scene, on?),
            };
            return Ok(Understood::Known(access::Answer::Rights(rights)));
        }
        Request::May { .. } => return Ok(Understood::Known(access::Answer::Done)),
    }))
}

fn only_administrators(scene: Scene<'_>, caller: UserId) -> Result<(), Refusal> {
    let access = &scene.state.access;
    if access.is_administrator(caller) {
        return Ok(());
    }
    let (user, verb) = (access.name_of(caller), "change administrators");
    Err(Refusal::Denied(Box::new(Denied { user, verb, on: None, missing: Rights::NONE, owner: None })))
}

fn place(scene: Scene<'_>, on: Option<&QueueName>) -> Result<On, Refusal> {
    let Some(name) = on else { return Ok(On::MANAGER) };
    let queue = scene.state.queue.queue_named(name);
    let queue = queue.ok_or_else(|| Refusal::Queue(RequestRefused::QueueNotFound { name: name.clone() }))?;
    Ok(On(queue.id.0))
}

fn members(scene: Scene<'_>) -> Vec<access::MemberView> {
    let access = &scene.state.access;
    let view = |(id, member): (UserId, &access::Member)| {
        let keys = access.keys().filter(|(_, key)| key.user == id);
        let key = |(hash, key): (&access::KeyHash, &access::Key)| access::KeyView {
            hash: *hash,
            label: key.label.clone(),
            ends: key.ends,
        };
        let certificates = access.certificates().filter(|(_, user)| *user == id);
        access::MemberView {
            name: member.name.clone(),
            kind: member.kind,
            groups: member.groups.iter().map(|group| access.name_of(*group)).collect(),
            keys: keys.map(key).collect(),
            certificates: certificates.map(|(name, _)| name.to_owned()).collect(),
        }
    };
    access.members().map(view).collect()
}

/// Lists the grants on a queue or on the queue manager, owner first. A queue without an owner belongs to the
/// administrators.
fn rights(scene: Scene<'_>, on: On) -> Vec<access::RightsView> {
    let access = &scene.state.access;
    let lines = access.lines(on).map(|(member, line)| access::RightsView {
        name: access.name_of(member),
        rights: line.rights,
        owns: line.owns,
    });
    let mut lines: Vec<_> = lines.collect();
    if on != On::MANAGER && !lines.iter().any(|line| line.owns) {
        lines.push(administrators_own(scene));
    }
    lines.sort_by(|one, other| other.owns.cmp(&one.owns).then_with(|| one.name.cmp(&other.name)));
    lines
}

fn administrators_own(scene: Scene<'_>) -> access::RightsView {
    let name = scene.state.access.name_of(UserId::ADMINISTRATORS);
    access::RightsView { name, rights: Rights::FULL_CONTROL, owns: true }
}
