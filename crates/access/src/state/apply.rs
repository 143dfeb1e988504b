//! Validates and applies commands. A refused command changes nothing.

use handfast_protocol::{CoordinatorId, Rights, Timestamp, UserId, UserName};
use handfast_store::Overlay;

use super::State;
use crate::command::{Command, Done, Refused};
use crate::limits::{
    COORDINATORS_MAX, GRANTS_MAX, GROUPS_OF_MEMBER_MAX, KEYS_MAX, KEYS_OF_USER_MAX, MEMBERS_MAX, TEXT_BYTES_MAX,
};
use crate::record::{Grant, Key, Kind, Member, NewKey, On};

impl State {
    pub fn apply(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, command: Command) -> Result<Done, Refused> {
        let done = match command {
            Command::Add { name, kind, groups, key } => self.add(overlay, name, kind, groups, key)?,
            Command::Remove { member, heir } => {
                self.remove(overlay, member, heir)?;
                self.end_signing_keys(overlay, now, member);
                self.remove_from_issuers(overlay, member);
                Done::Changed
            }
            Command::Issuer { name, change } => self.change_issuer(overlay, &name, *change)?,
            Command::AddSigningKey { user, key } => self.add_signing_key(overlay, user, key)?,
            Command::DropSigningKey { user, id } => self.drop_signing_key(overlay, now, user, id)?,
            Command::Join { member, group } => self.join(overlay, member, group)?,
            Command::Leave { member, group } => self.leave(overlay, member, group)?,
            Command::AddKey { user, key } => {
                self.check_takes_credentials(user)?;
                self.check_key(Some(user), &key)?;
                self.give_key(overlay, user, key)
            }
            Command::RemoveKey { key } => {
                if !self.keys.contains_key(&key) {
                    return Err(Refused::UnknownKey);
                }
                self.remove_key(overlay, &key);
                Done::Changed
            }
            Command::BindCertificate { name, user } => {
                check_text(&name)?;
                if let Some(user) = user {
                    self.check_takes_credentials(user)?;
                    too_many("names of certificates", self.certificates.len(), KEYS_MAX)?;
                }
                self.set_certificate(overlay, name, user);
                Done::Changed
            }
            Command::Grant { on, to, give, take } => self.grant(overlay, on, to, give, take)?,
            Command::GrantForeign { on, to, give, take } => self.grant_foreign(overlay, on, to, give, take)?,
            Command::SetOwner { on, owner, withheld } => self.set_owner(overlay, on, owner, withheld)?,
            Command::NoteDefinitions { digest } => {
                self.note_definitions(overlay, digest);
                Done::Changed
            }
            Command::BindCoordinator { coordinator, user } => {
                self.check_user(user)?;
                if !self.coordinators.contains_key(&coordinator) {
                    too_many("coordinators", self.coordinators.len(), COORDINATORS_MAX)?;
                    self.set_coordinator(overlay, coordinator, Some(user));
                }
                Done::Changed
            }
        };
        self.revision.0 += 1;
        Ok(done)
    }

    /// Makes the creator the owner of a new queue. If the user was removed in the meantime, the queue belongs to the
    /// administrators.
    pub fn queue_created(&mut self, overlay: &mut Overlay<'_>, on: On, owner: UserId) {
        if self.living(owner).is_some() {
            self.set_grant(overlay, on, owner, Grant { rights: Rights::FULL_CONTROL, owns: true });
            self.revision.0 += 1;
        }
    }

    /// Sets up the grants of an outgoing queue that a first send or an administrator created. Its id may have been
    /// allocated earlier to a queue whose creation was refused, so existing grants on that id are removed first.
    pub fn outgoing_queue_created(&mut self, overlay: &mut Overlay<'_>, on: On, sender: Option<UserId>) {
        self.queue_deleted(overlay, on);
        if let Some(sender) = sender.filter(|sender| self.living(*sender).is_some()) {
            self.set_grant(overlay, on, sender, Grant { rights: Rights::WRITE_MESSAGE, owns: false });
        }
    }

    /// Lets everybody send to a temporary queue, and its creator use it. It has no owner, so it never keeps a user from
    /// being removed. The revision stays, because such queues come and go with single requests.
    pub fn temporary_queue_created(&mut self, overlay: &mut Overlay<'_>, on: On, creator: Option<UserId>) {
        self.set_grant(overlay, on, UserId::EVERYONE, Grant { rights: Rights::WRITE_MESSAGE, owns: false });
        if let Some(creator) = creator.filter(|creator| self.living(*creator).is_some()) {
            let rights = Rights::FULL_CONTROL & !(Rights::CHANGE_QUEUE_PERMISSIONS | Rights::TAKE_QUEUE_OWNERSHIP);
            self.set_grant(overlay, on, creator, Grant { rights, owns: false });
        }
    }

    /// Removes all grants on a deleted queue.
    pub fn queue_deleted(&mut self, overlay: &mut Overlay<'_>, on: On) {
        self.remove_grants(overlay, on);
        self.revision.0 += 1;
    }

    /// Like [`Self::queue_deleted`], but the revision stays.
    pub fn remove_grants(&mut self, overlay: &mut Overlay<'_>, on: On) {
        let members: Vec<UserId> = self.lines(on).map(|(member, _)| member).collect();
        for member in members {
            self.set_grant(overlay, on, member, Grant::default());
        }
    }

    /// With the first user, group or issuer, all users may create queues until an administrator revokes that.
    pub(super) fn grant_defaults(&mut self, overlay: &mut Overlay<'_>) {
        if self.members.len() == self.foreign.len() && !self.has_had_issuer {
            let line = Grant { rights: Rights::CREATE_QUEUE, owns: false };
            self.set_grant(overlay, On::MANAGER, UserId::EVERYONE, line);
        }
    }

    pub(super) fn add(
        &mut self,
        overlay: &mut Overlay<'_>,
        name: UserName,
        kind: Kind,
        groups: Vec<UserId>,
        key: Option<NewKey>,
    ) -> Result<Done, Refused> {
        if self.id_of(&name).is_some() || name == self.name_of(UserId::ADMINISTRATOR) {
            return Err(Refused::NameTaken { name });
        }
        too_many("users and groups", self.by_name.len(), MEMBERS_MAX)?;
        too_many("groups of one user", groups.len(), GROUPS_OF_MEMBER_MAX + 1)?;
        if groups.iter().any(|group| !self.is_group(*group)) {
            return Err(Refused::Gone);
        }
        if kind == Kind::Group && (key.is_some() || !groups.is_empty()) {
            return Err(Refused::NotAUser { name });
        }
        if let Some(key) = &key {
            self.check_key(None, key)?;
        }
        self.grant_defaults(overlay);
        let id = self.next_id;
        self.put_next_id(overlay, UserId(id.0 + 1));
        self.by_name.insert(name.clone(), id);
        self.put_member(overlay, id, Member { name, kind, groups, is_gone: false });
        if let Some(key) = key {
            self.give_key(overlay, id, key);
        }
        Ok(Done::Added(id))
    }

    fn remove(&mut self, overlay: &mut Overlay<'_>, id: UserId, heir: Option<UserId>) -> Result<Done, Refused> {
        self.check_member(id)?;
        let heir_is_there =
            |heir: UserId| heir != id && (heir == UserId::ADMINISTRATORS || self.living(heir).is_some());
        if heir.is_some_and(|heir| !heir_is_there(heir)) {
            return Err(Refused::Gone);
        }
        let lines: Vec<(On, Grant)> =
            self.lines.iter().filter(|((_, member), _)| *member == id).map(|((on, _), line)| (*on, *line)).collect();
        let count = lines.iter().filter(|(_, line)| line.owns).count();
        if count > 0 && heir.is_none() {
            return Err(Refused::OwnsQueues { name: self.name_of(id), count });
        }
        for (on, line) in lines {
            self.set_grant(overlay, on, id, Grant::default());
            // A queue that belongs to the administrators has no owner record.
            if let Some(heir) = heir.filter(|heir| line.owns && *heir != UserId::ADMINISTRATORS) {
                self.set_grant(overlay, on, heir, Grant { rights: Rights::FULL_CONTROL, owns: true });
            }
        }
        let keys: Vec<_> = self.keys.iter().filter(|(_, key)| key.user == id).map(|(hash, _)| *hash).collect();
        for hash in keys {
            self.remove_key(overlay, &hash);
        }
        let certificates: Vec<String> =
            self.certificates.iter().filter(|(_, user)| **user == id).map(|(name, _)| name.clone()).collect();
        for name in certificates {
            self.set_certificate(overlay, name, None);
        }
        let coordinators: Vec<CoordinatorId> =
            self.coordinators.iter().filter(|(_, user)| **user == id).map(|(coordinator, _)| *coordinator).collect();
        for coordinator in coordinators {
            self.set_coordinator(overlay, coordinator, None);
        }
        let gone = Member { groups: Vec::new(), is_gone: true, ..self.members[&id].clone() };
        self.by_name.remove(&gone.name);
        self.put_member(overlay, id, gone);
        Ok(Done::Changed)
    }

    fn join(&mut self, overlay: &mut Overlay<'_>, id: UserId, group: UserId) -> Result<Done, Refused> {
        self.check_user(id)?;
        if !self.is_group(group) {
            return Err(Refused::NotAGroup { name: self.name_of(group) });
        }
        let mut member = self.members[&id].clone();
        if !member.groups.contains(&group) {
            too_many("groups of one user", member.groups.len(), GROUPS_OF_MEMBER_MAX)?;
            member.groups.push(group);
            self.put_member(overlay, id, member);
        }
        Ok(Done::Changed)
    }

    fn leave(&mut self, overlay: &mut Overlay<'_>, id: UserId, group: UserId) -> Result<Done, Refused> {
        self.check_user(id)?;
        let mut member = self.members[&id].clone();
        if self.mapped_groups(id).contains(&group) && !member.groups.contains(&group) {
            return Err(Refused::AutomaticUser { name: member.name });
        }
        member.groups.retain(|other| *other != group);
        self.put_member(overlay, id, member);
        Ok(Done::Changed)
    }

    fn give_key(&mut self, overlay: &mut Overlay<'_>, user: UserId, key: NewKey) -> Done {
        let NewKey { hash, label, ends } = key;
        self.put_key(overlay, hash, Key { user, label, ends });
        Done::Changed
    }

    pub(super) fn grant(
        &mut self,
        overlay: &mut Overlay<'_>,
        on: On,
        to: UserId,
        give: Rights,
        take: Rights,
    ) -> Result<Done, Refused> {
        if to != UserId::EVERYONE && to != UserId::MACHINES {
            self.check_member(to)?;
        }
        let before = self.lines.get(&(on, to)).copied();
        if before.is_none() {
            too_many("lines of rights", self.lines.len(), GRANTS_MAX)?;
        }
        let before = before.unwrap_or_default();
        self.set_grant(overlay, on, to, Grant { rights: (before.rights & !take) | give, ..before });
        Ok(Done::Changed)
    }

    /// Transfers ownership. The former owner keeps its permissions until they are revoked.
    fn set_owner(
        &mut self,
        overlay: &mut Overlay<'_>,
        on: On,
        owner: UserId,
        withheld: Rights,
    ) -> Result<Done, Refused> {
        if owner != UserId::ADMINISTRATORS {
            self.check_member(owner)?;
        }
        if let Some(before) = self.owner(on) {
            let line = self.lines[&(on, before)];
            self.set_grant(overlay, on, before, Grant { owns: false, ..line });
        }
        if owner != UserId::ADMINISTRATORS {
            let had = self.lines.get(&(on, owner)).map_or(Rights::NONE, |line| line.rights);
            self.set_grant(overlay, on, owner, Grant { rights: Rights::FULL_CONTROL & (had | !withheld), owns: true });
        }
        Ok(Done::Changed)
    }

    /// Checks that the user or group exists and is not built in.
    fn check_member(&self, id: UserId) -> Result<(), Refused> {
        if [UserId::ADMINISTRATOR, UserId::EVERYONE, UserId::ADMINISTRATORS].contains(&id) {
            return Err(Refused::BuiltIn { name: self.name_of(id) });
        }
        self.living(id).map(drop).ok_or(Refused::Gone)
    }

    pub(super) fn check_user(&self, id: UserId) -> Result<(), Refused> {
        self.check_member(id)?;
        if self.is_group(id) { Err(Refused::NotAUser { name: self.name_of(id) }) } else { Ok(()) }
    }

    fn check_key(&self, user: Option<UserId>, key: &NewKey) -> Result<(), Refused> {
        check_text(&key.label)?;
        if self.keys.contains_key(&key.hash) {
            return Err(Refused::KeyTaken);
        }
        too_many("keys", self.keys.len(), KEYS_MAX)?;
        let own = self.keys.values().filter(|key| Some(key.user) == user).count();
        too_many("keys of this user", own, KEYS_OF_USER_MAX)
    }
}

pub(super) fn check_text(text: &str) -> Result<(), Refused> {
    if text.len() > TEXT_BYTES_MAX { Err(Refused::TextTooLong { limit: TEXT_BYTES_MAX }) } else { Ok(()) }
}

/// Refuses to add another item if the limit is reached.
pub(super) fn too_many(what: &'static str, count: usize, limit: usize) -> Result<(), Refused> {
    if count >= limit { Err(Refused::TooMany { what, limit }) } else { Ok(()) }
}
