//! Finds a member of a JSON object by its path, such as `customer.id`. Imports and triggers name members alike.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// The members of an object, each as its source text.
pub type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Follows `path` through nested objects. A member whose name contains dots matches several parts of the path.
pub fn find_member<'a>(members: &Members<'a>, path: &[String]) -> Result<Option<&'a RawValue>, serde_json::Error> {
    if let [name] = path {
        return Ok(member(members, name));
    }
    let mut pending = vec![(Cow::Borrowed(members), path)];
    // A flattened export has one member `customer.city`. Nested objects come first, so they are pushed last.
    let mut flattened = None;
    while let Some((members, path)) = pending.pop() {
        match member(&members, &path.join(".")) {
            Some(found) if path.len() == 1 => return Ok(Some(found)),
            found => flattened = flattened.or(found),
        }
        for length in (1..path.len()).rev() {
            let inner = member(&members, &path[..length].join("."));
            if let Some(inner) = inner.filter(|inner| inner.get().starts_with('{')) {
                pending.push((Cow::Owned(serde_json::from_str(inner.get())?), &path[length..]));
            }
        }
    }
    Ok(flattened)
}

/// Returns the field with this exact name, or else the only case-insensitive match. CSV headers often use `ID` or `Id`.
fn member<'a>(members: &Members<'a>, name: &str) -> Option<&'a RawValue> {
    if let Some(found) = members.get(name) {
        return Some(found);
    }
    let name = name.to_lowercase();
    let mut alike = members.iter().filter(|(other, _)| other.to_lowercase() == name);
    let (_, found) = alike.next()?;
    alike.next().is_none().then_some(found)
}
