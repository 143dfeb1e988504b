//! The state, and how commands change it.

mod apply;
mod open;

use std::collections::BTreeMap;

use handfast_protocol::{Aside, CoordinatorId, Rights, Timestamp, UserId, UserName};

use crate::record::{Key, KeyHash, Kind, Line, Member, On};

/// A mirror of the store's records. The same commands over the same store give the same state on every member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    next_id: UserId,
    members: BTreeMap<UserId, Member>,
    /// Without those that are gone: their names are free.
    by_name: BTreeMap<UserName, UserId>,
    keys: BTreeMap<KeyHash, Key>,
    certificates: BTreeMap<String, UserId>,
    lines: BTreeMap<(On, UserId), Line>,
    coordinators: BTreeMap<CoordinatorId, UserId>,
    /// Counts the changes since this process began.
    revision: Aside<u64>,
}

/// The groups that every server has.
const BUILT_IN: [(&str, UserId); 2] = [("everyone", UserId::EVERYONE), ("administrators", UserId::ADMINISTRATORS)];

/// The name by which lists and errors call whoever comes by a door that asks for no key.
const LOCAL: &str = "administrator";

/// The reader of rights. Each request of a user comes here first.
impl State {
    /// Whether the user may do everything.
    pub fn is_administrator(&self, user: UserId) -> bool {
        user == UserId::ADMINISTRATOR || self.is_in(user, UserId::ADMINISTRATORS)
    }

    /// Everything that the user may do with a queue, or with the queue manager: by itself and by its groups. Nothing if it is
    /// gone.
    pub fn rights(&self, user: UserId, on: On) -> Rights {
        if user == UserId::ADMINISTRATOR {
            return Rights(u32::MAX);
        }
        let Some(member) = self.living(user) else { return Rights::NONE };
        if member.groups.contains(&UserId::ADMINISTRATORS) {
            return Rights(u32::MAX);
        }
        let of = |subject: UserId| self.lines.get(&(on, subject)).map_or(Rights::NONE, |line| line.effective());
        let own = of(user) | of(UserId::EVERYONE);
        member.groups.iter().fold(own, |rights, group| rights | of(*group))
    }

    /// Whether this user was added and not removed.
    pub fn knows(&self, user: UserId) -> bool {
        user == UserId::ADMINISTRATOR || self.living(user).is_some()
    }

    /// The user who alone speaks for a coordinator (S9).
    pub fn user_of_coordinator(&self, coordinator: CoordinatorId) -> Option<UserId> {
        self.coordinators.get(&coordinator).copied()
    }

    fn living(&self, user: UserId) -> Option<&Member> {
        self.members.get(&user).filter(|member| !member.is_gone)
    }

    fn is_in(&self, user: UserId, group: UserId) -> bool {
        self.living(user).is_some_and(|member| member.groups.contains(&group))
    }
}

/// Questions of the shell, and of those who show users and rights.
impl State {
    /// Whether there has ever been a user. Until then a loopback address asks for no key (S3). A server whose last user or key is
    /// gone stays closed, since it was opened to no one on purpose.
    pub fn has_users(&self) -> bool {
        self.members.values().any(|member| member.kind == Kind::User)
    }

    /// A key that has not ended.
    pub fn key(&self, key: &KeyHash, now: Timestamp) -> Option<&Key> {
        self.keys.get(key).filter(|key| key.ends.is_none_or(|ends| now < ends))
    }

    pub fn user_of_certificate(&self, name: &str) -> Option<UserId> {
        self.certificates.get(name).copied()
    }

    pub fn id_of(&self, name: &UserName) -> Option<UserId> {
        let built_in = BUILT_IN.iter().find(|(known, _)| *known == name.as_str()).map(|(_, id)| *id);
        built_in.or_else(|| self.by_name.get(name).copied())
    }

    /// The name, also of a member that is gone.
    pub fn name_of(&self, id: UserId) -> UserName {
        let built_in = BUILT_IN.iter().find(|(_, known)| *known == id).map(|(name, _)| *name);
        match self.members.get(&id) {
            Some(member) => member.name.clone(),
            None => UserName::new(built_in.unwrap_or(LOCAL)).expect("a constant, checked by a test"),
        }
    }

    /// Users and groups in the order of their names, without those that are gone.
    pub fn members(&self) -> impl Iterator<Item = (UserId, &Member)> {
        self.by_name.values().filter_map(|id| Some((*id, self.members.get(id)?)))
    }

    pub fn keys(&self) -> impl Iterator<Item = (&KeyHash, &Key)> {
        self.keys.iter()
    }

    pub fn certificates(&self) -> impl Iterator<Item = (&str, UserId)> {
        self.certificates.iter().map(|(name, user)| (name.as_str(), *user))
    }

    /// All rights on one thing, in the order of the members' numbers.
    pub fn lines(&self, on: On) -> impl Iterator<Item = (UserId, Line)> {
        let all = (on, UserId::ADMINISTRATOR)..=(on, UserId(u32::MAX));
        self.lines.range(all).map(|((_, member), line)| (*member, *line))
    }

    /// The owner of a queue. Without one, the queue belongs to the administrators.
    pub fn owner(&self, on: On) -> Option<UserId> {
        self.lines(on).find(|(_, line)| line.owns).map(|(member, _)| member)
    }

    /// It differs from an earlier one if anything was changed in between.
    pub fn revision(&self) -> u64 {
        self.revision.0
    }

    fn is_group(&self, id: UserId) -> bool {
        id == UserId::ADMINISTRATORS || self.living(id).is_some_and(|member| member.kind == Kind::Group)
    }
}
