//! The durable state of delivery between the machines of a directory: their remotes, the transit queues, and the
//! reports about traced messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::{Properties, QueueName, RemoteName, Timestamp};
use handfast_store::{Overlay, StoreError};
use uuid::Uuid;

use super::State;
use crate::remote::{Remote, Traced};
use crate::{Body, Done, OutgoingMessage, QueueRecord, Refused, StoredMessage};

impl State {
    /// Gives each of the directory's other machines a remote, unless its name is in use. `before` has the machines and
    /// their ids before the change. The remote of a former machine is removed, unless it has outgoing queues. It then
    /// keeps that machine's id, so that only an operator can hand its messages to the next holder of the name.
    pub fn sync_machines(
        &mut self,
        overlay: &mut Overlay<'_>,
        before: &BTreeMap<&RemoteName, Uuid>,
        machines: &BTreeMap<&RemoteName, Uuid>,
    ) {
        let used: BTreeSet<RemoteName> = self.outgoing_queues().map(|(_, queue)| queue.remote.clone()).collect();
        let is_former = |name: &RemoteName| {
            machines.get(name).is_none_or(|manager| before.get(name).is_some_and(|earlier| earlier != manager))
        };
        let former = self.remotes().filter(|(name, remote)| remote.is_machine && is_former(name));
        for (name, remote) in Vec::from_iter(former.map(|(name, remote)| (name.clone(), remote.clone()))) {
            if !used.contains(&name) {
                self.apply_remove_remote(overlay, name).expect("a remote without queues can be removed");
            } else if let (None, Some(manager)) = (remote.manager, before.get(&name).copied()) {
                self.outgoing.write_remote(overlay, name, Remote { manager: Some(manager), ..remote });
            }
        }
        for name in machines.keys() {
            if self.remote(name).is_none() && self.validate_remote(name).is_ok() {
                self.outgoing.write_remote(overlay, (*name).clone(), Remote { is_machine: true, ..Remote::default() });
            }
        }
    }

    /// Lets this server take the place of its original at every machine (P92). Unlike `remote adopt`, this keeps their
    /// ids and confirmed positions, so a machine that was replaced or has lost messages still stops its delivery.
    pub fn adopt_at_machines(&mut self, overlay: &mut Overlay<'_>) {
        let machines = self.remotes().filter(|(_, remote)| remote.is_machine);
        for (name, remote) in Vec::from_iter(machines.map(|(name, remote)| (name.clone(), remote.clone()))) {
            self.outgoing.write_remote(overlay, name, Remote { adopt: true, ..remote });
        }
    }

    /// Makes a dead letter for each subscription to the topics of a machine that may lack it (P42).
    pub fn report_subscriptions_at(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        machine: &RemoteName,
    ) -> Result<(), StoreError> {
        if self.remote(machine).is_some_and(|remote| remote.is_machine) {
            self.report_subscriptions(overlay, now, machine);
        }
        self.place_generated(overlay).map(drop)
    }

    /// Whether `name` has the form `QUEUE@MACHINE`.
    pub fn is_of_machine(&self, name: &QueueName) -> bool {
        name.at_remote().is_some_and(|(_, remote)| self.remote(&remote).is_some_and(|remote| remote.is_machine))
    }

    /// Returns the transit queues, each with its destination.
    pub fn transit_queues(&self) -> impl Iterator<Item = (RemoteName, &QueueRecord)> {
        let queues = self.queues.in_use_after("+").take_while(|record| record.is_transit());
        queues.filter_map(|record| Some((record.name.transit_destination()?, record)))
    }

    pub(super) fn apply_transit(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        destination: &RemoteName,
        envelopes: Vec<OutgoingMessage>,
    ) -> Result<Result<Done, Refused>, StoreError> {
        let name = QueueName::transit(destination);
        let known = self.queues.named(&name);
        let validated = known.map_or_else(|| self.validate_create_queue(&name), |_| Ok(()));
        if let Err(refused) = validated.and_then(|()| self.staging.validate_bodies(&envelopes)) {
            return Ok(Err(refused));
        }
        let queue = known.unwrap_or_else(|| self.queues.create(overlay, now, name, Arc::default(), String::new()));
        let places =
            envelopes.into_iter().map(|envelope| self.place_send(overlay, now, OutgoingMessage { queue, ..envelope }));
        Ok(Ok(Done::Sent(places.collect::<Result<_, _>>()?)))
    }

    pub(super) fn apply_report(&mut self, now: Timestamp, label: &str, traced: &[Traced]) -> Done {
        for Traced { reports, id } in traced {
            let (label, correlation_id) = (label.to_owned(), id.to_string().into());
            let report = StoredMessage {
                id: self.generated_id(),
                properties: Properties { label, correlation_id, ..Properties::default() },
                body: Body::Inline(Bytes::new()),
                sent_at: now,
                arrived_at: now,
                dead_letter: None,
                dead_attempts: 0,
                dead_abandoned: 0,
                more: None,
            };
            self.generate(*reports, report);
        }
        Done::Remote
    }
}
