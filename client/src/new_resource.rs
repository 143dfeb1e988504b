//! The builder for registering a resource.

use handfast_protocol::ResourceKind;
use handfast_wire::v1;

/// A resource to register, with its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewResource {
    name: String,
    kind: ResourceKind,
    address: String,
    foreign_keys: bool,
    dialect: Option<String>,
    pub(crate) schema: Option<String>,
}

impl NewResource {
    /// Describes a resource. `address` is a URL without a password, or the absolute path of a SQLite file on the
    /// server's host.
    pub fn new(name: impl Into<String>, kind: ResourceKind, address: impl Into<String>) -> NewResource {
        NewResource {
            name: name.into(),
            kind,
            address: address.into(),
            foreign_keys: false,
            dialect: None,
            schema: None,
        }
    }

    /// Sets whether SQLite enforces foreign keys. The default is false.
    #[must_use]
    pub fn foreign_keys(self, foreign_keys: bool) -> NewResource {
        NewResource { foreign_keys, ..self }
    }

    /// Puts Handfast's tables into this PostgreSQL schema, which is created if it is missing.
    #[must_use]
    pub fn schema(self, name: impl Into<String>) -> NewResource {
        NewResource { schema: Some(name.into()), ..self }
    }

    /// Gives an ODBC resource the text of a dialect file. Its address must have the option `dialect=file`.
    #[must_use]
    pub fn dialect(self, text: impl Into<String>) -> NewResource {
        NewResource { dialect: Some(text.into()), ..self }
    }
}

impl From<NewResource> for v1::AddResource {
    fn from(new: NewResource) -> v1::AddResource {
        let NewResource { name, kind, address, foreign_keys, dialect, schema } = new;
        v1::AddResource { name, kind: kind.as_str().to_owned(), address, foreign_keys, dialect, schema }
    }
}
