//! The values of the parameters that name a part of the message itself, such as `:@body` and `:@label`.

use handfast_client::Received;
use handfast_db::Value;
use handfast_db::sql::MessagePart;

use crate::ParameterError;
use crate::encoding::UTF8_MARK;

/// Of several headers with one name the last one counts, as in a selector.
pub fn value_of<'m>(part: &MessagePart, message: &'m Received) -> Result<Value<'m>, ParameterError> {
    let (body, mut headers) = (&message.body[..], message.properties.extension.iter());
    Ok(match part {
        MessagePart::Body => {
            let text = str::from_utf8(body.strip_prefix(UTF8_MARK).unwrap_or(body));
            Value::verbatim(text.map_err(|_| ParameterError::BinaryBody)?.into())
        }
        MessagePart::Bytes => Value::binary(body),
        MessagePart::Id => Value::string(&message.id.to_string()),
        MessagePart::Label => Value::string(&message.properties.label),
        MessagePart::Headers => {
            let texts = headers.filter_map(|(name, value)| Some((name.as_str(), str::from_utf8(value).ok()?)));
            Value::verbatim(texts.collect::<serde_json::Value>().to_string().into())
        }
        MessagePart::Header(name) => match headers.rfind(|(found, _)| found == name) {
            Some((_, value)) => {
                Value::string(str::from_utf8(value).map_err(|_| ParameterError::BinaryHeader(name.clone()))?)
            }
            None => Value::NULL,
        },
    })
}
