//! Recipes: the statements of a client as data. Each database's folder has them in `recipe.toml`, and clients in every language read
//! that file.

use serde::de::DeserializeOwned;

/// Reads a recipe that is part of the program.
///
/// # Panics
/// If the file is no recipe. A test of each database reads it.
pub fn recipe<T: DeserializeOwned>(text: &str) -> T {
    toml::from_str(text).unwrap_or_else(|error| panic!("a recipe cannot be read: {error}"))
}

/// Puts a value in the place of each `{name}`. Braces within a value mean nothing.
pub fn fill(text: &str, values: &[(&str, &str)]) -> String {
    let (mut filled, mut rest) = (String::with_capacity(2 * text.len()), text);
    while let Some(begin) = rest.find('{') {
        filled.push_str(&rest[..begin]);
        rest = &rest[begin..];
        let found = rest.find('}').and_then(|end| {
            let (_, value) = values.iter().find(|(name, _)| *name == &rest[1..end])?;
            Some((end + 1, value))
        });
        let (length, value) = found.unwrap_or((1, &"{"));
        filled.push_str(value);
        rest = &rest[length..];
    }
    filled + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_never_read_as_a_recipe() {
        let values = [("a", "{b}"), ("b", "x")];
        assert_eq!(fill("{a} {b}{b} {c} {", &values), "{b} xx {c} {");
    }
}
