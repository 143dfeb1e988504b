//! Adds and removes resources. Both are refused while a transaction uses the resource, because recovery would look for
//! its branches in the wrong database. A client may also use a resource before joining it; that join is refused if the
//! registration changed in the meantime.

use handfast_protocol::{RequestId, ResourceName};

use super::attachment::Attachment;
use super::calls::ResourceCall;
use super::proposals::Pending;
use super::{Context, Coordinator};
use crate::limits::TEXT_BYTES_MAX;
use crate::resource::in_place_of;
use crate::{Command, Done, Refused, RequestRefused, Resource, Response};

impl Coordinator {
    pub(super) fn add_resource(&mut self, cx: &mut Context<'_>, request: RequestId, resource: Resource) {
        let name = resource.name.clone();
        if resource.address.len() > TEXT_BYTES_MAX || resource.schema.len() > TEXT_BYTES_MAX {
            return self.respond(cx, request, Err(RequestRefused::TextTooLong { name, limit: TEXT_BYTES_MAX }));
        }
        match self.may_change(&name) {
            Err(refused) => self.respond(cx, request, Err(refused)),
            Ok(()) => {
                let resource = match cx.state.resource(&name) {
                    Some(registered) => in_place_of(resource, registered),
                    None => resource,
                };
                self.changing.insert(name.clone());
                self.propose(cx.out, Command::AddResource { resource }, Pending::AddResource { name, request });
            }
        }
    }

    pub(super) fn remove_resource(&mut self, cx: &mut Context<'_>, request: RequestId, name: ResourceName) {
        match self.may_change(&name) {
            Err(refused) => self.respond(cx, request, Err(refused)),
            Ok(()) => {
                self.changing.insert(name.clone());
                let command = Command::RemoveResource { name: name.clone() };
                self.propose(cx.out, command, Pending::RemoveResource { name, request });
            }
        }
    }

    /// Checks whether the registration may change. The state refuses a change while a logged transaction is in doubt at
    /// the resource; this check also covers unlogged branches (P3).
    fn may_change(&self, name: &ResourceName) -> Result<(), RequestRefused> {
        if self.changing.contains(name) {
            return Err(RequestRefused::BeingChanged { name: name.clone() });
        }
        let Some(attachment) = self.attachments.get(name) else {
            return Ok(());
        };
        let count = attachment.users.len() + attachment.sweep.seen.len() + attachment.waiting.len();
        match u64::try_from(count).unwrap_or(u64::MAX) {
            0 => Ok(()),
            count => Err(Refused::ResourceInDoubt { name: name.clone(), count }.into()),
        }
    }

    pub(super) fn resource_added(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        name: &ResourceName,
        result: Result<Done, Refused>,
    ) {
        self.changing.remove(name);
        if let Err(refused) = result {
            return self.respond(cx, request, Err(refused.into()));
        }
        self.detach(cx, name);
        if let Some(resource) = cx.state.resource(name) {
            self.attachments.insert(name.clone(), Attachment::new(resource.clone()));
            self.call(cx.out, name, ResourceCall::Attach { adopt: None });
        }
        self.respond(cx, request, Ok(Response::Done));
    }

    pub(super) fn resource_removed(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        name: &ResourceName,
        result: Result<Done, Refused>,
    ) {
        self.changing.remove(name);
        if result.is_ok() {
            self.detach(cx, name);
        }
        self.respond(cx, request, result.map(|_| Response::Done).map_err(RequestRefused::from));
    }

    /// Drops the old registration. Responses to its in-flight calls are ignored.
    fn detach(&mut self, cx: &mut Context<'_>, name: &ResourceName) {
        self.attachments.remove(name);
        let pending: Vec<_> = self.calls.iter().filter(|(_, (of, _))| of == name).map(|(call, _)| *call).collect();
        for call in pending {
            if let Some((_, ResourceCall::Attach { adopt: Some(request) })) = self.calls.remove(&call) {
                self.respond(cx, request, Err(RequestRefused::UnknownResource { name: name.clone() }));
            }
        }
        self.barriers.retain(|_, (of, _)| of != name);
    }
}
