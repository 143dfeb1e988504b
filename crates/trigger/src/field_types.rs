//! What a trigger file says about the types of a body's fields, where the body itself cannot.

use std::collections::BTreeMap;

use crate::limits::XML_LEVELS_MAX;

/// The type of a field and of the fields inside it. Names match in any case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FieldTypes {
    /// The field's name as the file has it.
    pub name: String,
    /// The field is an array, however often its element occurs.
    pub is_list: bool,
    /// A statement passes the field to a function of arrays.
    pub is_read_as_list: bool,
    pub scalar: Option<Scalar>,
    /// By their names in lower case.
    children: BTreeMap<String, FieldTypes>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scalar {
    Text,
    Base64,
}

impl FieldTypes {
    /// Returns the field at `path`, which is added if it is missing.
    pub fn entry<'p>(&mut self, path: impl IntoIterator<Item = &'p String>) -> &mut FieldTypes {
        // The limit keeps the tree shallow enough for recursion. No XML body has such a field.
        path.into_iter().take(2 * XML_LEVELS_MAX).fold(self, |parent, name| {
            let new = || FieldTypes { name: name.clone(), ..FieldTypes::default() };
            parent.children.entry(name.to_lowercase()).or_insert_with(new)
        })
    }

    pub fn child(&self, name: &str) -> Option<&FieldTypes> {
        if self.children.is_empty() { None } else { self.children.get(&name.to_lowercase()) }
    }

    pub fn scalar_at(&self, path: &[String]) -> Option<Scalar> {
        path.iter().try_fold(self, |parent, name| parent.child(name))?.scalar
    }

    pub fn lists(&self) -> impl Iterator<Item = &FieldTypes> {
        self.children.values().filter(|child| child.is_list || child.is_read_as_list)
    }
}
