//! Compares and replaces resource registrations, and identifies calls to resources.

#[cfg(test)]
mod resource_test;

use handfast_protocol::Resource;

/// Re-registers `resource`. If the address is unchanged, so are the settings, because applications rely on them. Only
/// foreign keys can be switched on.
pub(crate) fn in_place_of(resource: Resource, registered: &Resource) -> Resource {
    if resource.address != registered.address {
        return resource;
    }
    let foreign_keys = resource.foreign_keys || registered.foreign_keys;
    Resource { foreign_keys, passwords_bound: registered.passwords_bound, ..resource }
}

/// A last resource as a client remembers it from an earlier transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remembered {
    pub resource: Resource,
    /// False for older clients, which never received the settings. The settings are then not compared.
    pub knows_settings: bool,
}

impl Remembered {
    /// Whether this is what is registered now.
    pub(crate) fn is(&self, registered: &Resource) -> bool {
        let Resource { foreign_keys, passwords_bound, .. } = *registered;
        match self.knows_settings {
            true => self.resource == *registered,
            false => Resource { foreign_keys, passwords_bound, ..self.resource.clone() } == *registered,
        }
    }
}

impl From<Resource> for Remembered {
    fn from(resource: Resource) -> Remembered {
        Remembered { resource, knows_settings: true }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);
