//! Parses message properties from request headers, which are named after the flags of `handfast send`.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;
use handfast_protocol::{Priority, Properties, TRACE_HEADERS, check_order_key, parse_duration};

use super::Problem;
use super::delivery_options::DELIVERY_HEADERS;

/// The header that names a transaction. It says nothing about the message.
pub const TRANSACTION: HeaderName = HeaderName::from_static("handfast-transaction");

/// The time at which the server rolls the transaction back, unless a commit has been requested.
pub const DEADLINE: HeaderName = HeaderName::from_static("handfast-deadline");

/// The order key of a sent or received message.
pub const ORDER_KEY: HeaderName = HeaderName::from_static("handfast-order-key");

/// Asks for express delivery, of one message or of a batch.
pub const EXPRESS: HeaderName = HeaderName::from_static("handfast-express");

/// The only header of ours that may be repeated.
pub const HEADER: HeaderName = HeaderName::from_static("handfast-header");

/// The prefix of Handfast's own headers.
pub const OWN: &str = "handfast-";

/// The remedy for a property that a header cannot express.
const AS_JSON: &str = "send it as JSON with the content type application/vnd.handfast+json";

/// The headers that give a message a property, each with the name of the property.
fn property_headers(headers: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &str, &HeaderValue)> {
    let others = headers.iter().filter(|(name, _)| ![TRANSACTION, DEADLINE, EXPRESS].contains(name));
    let others = others.filter(|(name, _)| name.as_str() != handfast_wire::RENEWS_HEADER);
    others.filter_map(|(name, value)| Some((name, name.as_str().strip_prefix(OWN)?, value)))
}

/// Reads the properties. An unknown `Handfast-*` header is rejected, because it may be a typo.
pub fn properties(headers: &HeaderMap) -> Result<Properties, Problem> {
    let mut properties = Properties::default();
    let is_option = |name: &HeaderName| *name == ORDER_KEY || DELIVERY_HEADERS.contains(name);
    for (name, property, value) in property_headers(headers).filter(|(name, ..)| !is_option(name)) {
        take(&mut properties, property, value).map_err(|reason| Problem::malformed(format!("{name}: {reason}")))?;
    }
    Ok(properties)
}

/// Gives a message the trace context of its request.
pub fn traced(mut properties: Properties, headers: &HeaderMap) -> Properties {
    if headers.contains_key(TRACE_HEADERS[0]) {
        let lines = |name| headers.get_all(name).iter().filter_map(|line| line.to_str().ok()).collect::<Vec<_>>();
        let [parent, state] = TRACE_HEADERS.map(|name| lines(name).join(","));
        properties.add_trace_context(&parent, &state);
    }
    properties
}

/// Reads the order key, which is an option of the send and not part of [`Properties`].
pub fn order_key(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let checked = |key: String| check_order_key(&key).map_err(|error| error.to_string()).map(|()| key);
    let key = headers.get(ORDER_KEY).map(|value| header_text(value).and_then(checked));
    key.transpose().map_err(|reason| Problem::malformed(format!("{ORDER_KEY}: {reason}")))
}

pub fn is_express(headers: &HeaderMap) -> Result<bool, Problem> {
    headers.get(EXPRESS).map_or(Ok(false), flag).map_err(|reason| Problem::malformed(format!("{EXPRESS}: {reason}")))
}

pub fn flag(value: &HeaderValue) -> Result<bool, String> {
    let text = header_text(value)?;
    text.parse().map_err(|_| format!("{text:?} is not true or false"))
}

/// The key as a header value in UTF-8, or `None` if a client would not read the same key from it.
pub fn order_key_header(key: &str) -> Option<HeaderValue> {
    let is_exact = key.trim() == key && !key.contains(char::is_control);
    HeaderValue::from_bytes(key.as_bytes()).ok().filter(|_| is_exact)
}

/// Refuses properties in a request that has no single message for them.
pub fn refuse_properties(headers: &HeaderMap, reason: &str) -> Result<(), Problem> {
    property_headers(headers).next().map_or(Ok(()), |(name, ..)| Err(Problem::malformed(format!("{name}: {reason}"))))
}

/// A header's value in UTF-8, or else in Latin-1, which `fetch` and Python's libraries write.
pub fn header_text(value: &HeaderValue) -> Result<String, String> {
    let bytes = value.as_bytes();
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        // Latin-1 has no printable characters there.
        Err(_) if bytes.iter().any(|byte| (0x80..0xA0).contains(byte)) => {
            Err("the value is neither UTF-8 nor Latin-1; encode it as UTF-8".to_owned())
        }
        Err(_) => Ok(bytes.iter().copied().map(char::from).collect()),
    }
}

/// Splits a header line into `NAME=VALUE` pairs.
///
/// Clients and proxies may join repeated headers with a comma and a space (RFC 9110, 5.3). `, NAME=` outside quotes
/// therefore starts a new pair, and is rejected as ambiguous in a value that itself contains `=`. A comma without a
/// space belongs to the value, as in `tracestate=a=1,b=2` or a signature such as `v1,g0hM=`.
fn pairs(line: &str) -> Result<Vec<(&str, &str)>, String> {
    let starts_pair = |text: &str| {
        let is_token = |character: char| character.is_alphanumeric() || "!#$%&'*+-.^_`|~:/".contains(character);
        let behind_name = text.trim_start_matches(is_token);
        behind_name.len() < text.len() && behind_name.starts_with('=')
    };
    let (mut pairs, mut start, mut equals, mut is_quoted) = (Vec::new(), 0, 0, false);
    for (at, character) in line.char_indices() {
        match character {
            '"' => is_quoted = !is_quoted,
            '=' if !is_quoted => equals += 1,
            ',' if !is_quoted && equals > 0 && line[at + 1..].strip_prefix(' ').is_some_and(starts_pair) => {
                if equals > 1 {
                    return Err(format!("{line:?} may be one header or several that were joined; {AS_JSON}"));
                }
                pairs.push(line[start..at].trim_ascii());
                (start, equals) = (at + 1, 0);
            }
            _ => {}
        }
    }
    pairs.push(line[start..].trim_ascii());
    let split = pairs.into_iter().map(|pair| pair.split_once('=').filter(|(name, _)| !name.is_empty()));
    split.collect::<Option<_>>().ok_or_else(|| "expected NAME=VALUE".to_owned())
}

fn take(properties: &mut Properties, property: &str, value: &HeaderValue) -> Result<(), String> {
    let text = || header_text(value);
    match property {
        "label" => properties.label = text()?,
        "priority" => {
            let priority = text()?.parse().ok().and_then(Priority::new);
            properties.priority = priority.ok_or("must be a number from 0 (lowest) to 7 (highest), such as 3")?;
        }
        "correlation-id" => properties.correlation_id = Bytes::copy_from_slice(value.as_bytes()),
        "response-queue" => {
            properties.response_queue = Some(handfast_client::queue_name(&text()?).map_err(|error| error.to_string())?);
        }
        "ttbr" => {
            properties.time_to_be_received = Some(parse_duration(&text()?).map_err(|error| error.to_string())?);
        }
        "drop-expired" => properties.drop_expired = flag(value)?,
        "header" => {
            for (name, value) in pairs(&text()?)? {
                properties.extension.push((name.to_owned(), Bytes::copy_from_slice(value.as_bytes())));
            }
        }
        _ => {
            return Err("unknown message property; expected Handfast-Label, -Priority, -Ttbr, -Drop-Expired, \
                 -Correlation-Id, -Response-Queue, -Order-Key or -Header"
                .to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn read(pairs: &[(&'static str, &str)]) -> Result<Properties, Problem> {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap()));
        properties(&pairs.collect())
    }

    #[test]
    fn the_header_of_a_client_that_renews_its_token_is_no_property() {
        let header = (HeaderName::from_static(handfast_wire::RENEWS_HEADER), HeaderValue::from_static("1"));
        assert_eq!(property_headers(&HeaderMap::from_iter([header])).count(), 0);
    }

    #[test]
    fn each_property_has_its_header() {
        let all = read(&[
            ("content-type", "text/plain"),
            ("handfast-label", "grün"),
            ("handfast-priority", "7"),
            ("handfast-correlation-id", "c"),
            ("handfast-response-queue", "answers"),
            ("handfast-ttbr", "5m"),
            ("handfast-drop-expired", "true"),
            ("handfast-header", "Trace=a=b"),
            ("handfast-header", "Trace=c"),
            ("handfast-transaction", "x"),
        ]);
        let expected = Properties {
            label: "grün".to_owned(),
            correlation_id: Bytes::from("c"),
            response_queue: Some(handfast_client::queue_name("answers").unwrap()),
            priority: Priority::HIGHEST,
            time_to_be_received: Some(Duration::from_secs(300)),
            drop_expired: true,
            extension: vec![("Trace".to_owned(), Bytes::from("a=b")), ("Trace".to_owned(), Bytes::from("c"))],
        };
        assert_eq!(all, Ok(expected));
    }

    #[test]
    fn joined_lines_are_split_and_commas_in_values_stay() {
        let table: [(&str, &[(&str, &str)]); 5] = [
            ("shop=north, till=7, empty=", &[("shop", "north"), ("till", "7"), ("empty", "")]),
            ("name=Smith, John, till=7", &[("name", "Smith, John"), ("till", "7")]),
            ("tracestate=a=1,b=2", &[("tracestate", "a=1,b=2")]),
            ("note=\"a=1, b=2\", till=7", &[("note", "\"a=1, b=2\""), ("till", "7")]),
            ("sig=v1,g0hM=", &[("sig", "v1,g0hM=")]),
        ];
        for (line, expected) in table {
            assert_eq!(pairs(line).unwrap(), expected, "{line}");
        }
        assert!(pairs("subject=CN=shop, OU=north").unwrap_err().contains("application/vnd.handfast+json"));
    }

    #[test]
    fn invalid_header_names_and_values_are_rejected() {
        let refused = [
            ("handfast-lable", "x"),
            ("handfast-priority", "8"),
            ("handfast-ttbr", "5"),
            ("handfast-drop-expired", "yes"),
            ("handfast-header", "=b"),
            ("handfast-response-queue", ""),
        ];
        for pair in refused {
            assert!(read(&[pair]).is_err(), "{pair:?}");
        }
    }
}
