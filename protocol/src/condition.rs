//! Finds the mistakes that a subscription's filter and a trigger's rule have in common. The name and the value of a
//! condition can be any text, so a condition in another language's syntax would be valid, and never hold.

const QUOTES: [char; 9] = ['"', '\'', '`', '“', '”', '„', '‘', '’', '´'];

/// Returns advice if the condition does not mean what it appears to. `name` and `value` are the texts before and after
/// its `=`, so `name` ends with the sign of an operator such as `^=`.
#[doc(hidden)]
pub fn condition_mistake(name: &str, value: &str) -> Option<&'static str> {
    let (name, sign) = name.split_at(name.trim_end_matches(['^', '*', '<', '>']).len());
    let is_field = name.starts_with(':');
    let has_stray_space = match (value.starts_with(char::is_whitespace), value.ends_with(char::is_whitespace)) {
        // A search for a whole word.
        (true, true) => sign != "*",
        (false, true) => sign != "*" && sign != "^" && name != "body",
        (begins, false) => begins,
    };
    // A body, an array and an object are compared as JSON, in which strings have quotes.
    let may_be_json = value.starts_with('"') && (name == "body" || is_field && sign == "*");
    Some(if has_stray_space {
        "remove the spaces around the value"
    } else if sign.is_empty() && (value.starts_with('>') || value.starts_with('<') && !value.contains('>')) {
        "the = comes last in >= and <="
    } else if has_second_condition(value) || !is_field && name.contains(['<', '>']) {
        "give each condition separately; all of them must hold, so an alternative needs its own rule or filter"
    } else if !may_be_json && value.strip_prefix(QUOTES).is_some_and(|rest| rest.ends_with(QUOTES)) {
        "write the value without quotes"
    } else if value.ends_with(".*") || value.ends_with(".#") {
        "there are no wildcards; test the beginning of a text as in label^=oil."
    } else if name.starts_with(QUOTES) || ["(", "$.", "not ", "NOT "].iter().any(|start| name.starts_with(start)) {
        "it must begin with a plain name"
    } else {
        return None;
    })
}

/// `Tom and Jerry`, `text/plain; charset=utf-8` and `CN=a,OU=b` are ordinary values.
fn has_second_condition(value: &str) -> bool {
    const OPERATORS: [char; 3] = ['=', '<', '>'];
    let value = value.to_lowercase().replace(char::is_whitespace, " ");
    let joins = |word: &&str| value.split_once(word).is_some_and(|(_, rest)| rest.contains(OPERATORS));
    let tests_message = |word: &str| {
        let name = word.split_once(OPERATORS).map_or("", |(name, _)| name.trim_matches(['!', '^', '*']));
        ["label", "priority", "body"].contains(&name) || name.starts_with(':') && name.len() > 1
    };
    let after_comma = value.split_once('=').and_then(|(before, _)| before.rsplit_once(','));
    [" and ", " or ", "&&", "||", " & ", " | "].iter().any(joins)
        || value.split([' ', ',', ';', '&', '|']).skip(1).any(tests_message)
        || after_comma.is_some_and(|(_, name)| name.trim().chars().all(|c| c.is_alphanumeric() || "-_.".contains(c)))
}
