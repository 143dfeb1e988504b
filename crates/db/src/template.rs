//! Fills in the SQL templates of scripts and ODBC dialects.

/// Replaces each `{name}` with its value. Braces inside values are not expanded.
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
    fn a_value_is_never_read_as_a_template() {
        let values = [("a", "{b}"), ("b", "x")];
        assert_eq!(fill("{a} {b}{b} {c} {", &values), "{b} xx {c} {");
    }
}
