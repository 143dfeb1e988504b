//! The conditions of rules, such as `label^=urgent` or `!:customer.country=DE`. They extend the filters of
//! subscriptions, and mean the same where both allow a text.

use std::cmp::Ordering;

use handfast_connector::{Field, parse_field};
use handfast_db::{Value, ValueKind};
use handfast_import::is_json_number;
use handfast_protocol::{Properties, Timestamp, condition_mistake};

use crate::Parameters;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Condition {
    is_negated: bool,
    part: Part,
    operator: Operator,
    operand: String,
    /// The operand was written as in `=="text"`, so it is text whatever it looks like.
    is_literal: bool,
}

/// The part of a message that a condition tests.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Label,
    Priority,
    Body,
    Header(String),
    Field(Field),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    Equals,
    Begins,
    Contains,
    AtLeast,
    AtMost,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a condition: {advice}")]
pub struct ConditionError {
    text: String,
    advice: String,
}

/// The message that conditions are tested against.
#[derive(Debug, Clone, Copy)]
pub struct Subject<'s> {
    pub properties: &'s Properties,
    pub body: &'s [u8],
    /// `None` if the body has no fields.
    pub fields: Option<&'s Parameters<'s>>,
}

impl Condition {
    pub fn parse(text: &str) -> Result<Condition, ConditionError> {
        let wrong = |advice: &str| ConditionError { text: text.to_owned(), advice: advice.to_owned() };
        let (is_negated, test) = text.strip_prefix('!').map_or((false, text), |test| (true, test));
        let (name, operator, operand) = split(test).ok_or_else(|| wrong("its operator must be =, ^=, *=, >= or <="))?;
        let head = &test[..test.len() - operand.len() - 1];
        let literal = operand.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
        let literal = literal.filter(|text| !text.replace("\"\"", "").contains('"'));
        if name.ends_with('!') {
            return Err(wrong("to negate it, put the ! first, as in !label=test"));
        }
        if name.ends_with(['<', '>', '^', '~', '$', '*']) || operand.starts_with('=') && literal.is_none() {
            return Err(wrong("its operator must be =, ^=, *=, >= or <="));
        }
        if name.trim() != name {
            return Err(wrong("remove the spaces around the name and the operator"));
        }
        let part = match name {
            "label" => Part::Label,
            "body" => Part::Body,
            "priority" => match (operator, operand.as_bytes()) {
                (Operator::Equals | Operator::AtLeast | Operator::AtMost, [b'0'..=b'7']) => Part::Priority,
                _ => return Err(wrong("compare the priority with a number from 0 to 7, as in priority>=5")),
            },
            _ if name.starts_with(':') => {
                Part::Field(parse_field(name).ok_or_else(|| wrong("write a field like :city or :\"Order No.\""))?)
            }
            _ if name.is_empty() || name.starts_with('!') => {
                return Err(wrong("it must begin with label, priority, body, a header's name or a :field"));
            }
            _ => Part::Header(name.to_owned()),
        };
        if let Some(advice) = condition_mistake(head, "") {
            return Err(wrong(advice));
        }
        let operand = literal.map_or_else(|| operand.to_owned(), |text| text.replace("\"\"", "\""));
        let condition = Condition { is_negated, part, operator, operand, is_literal: literal.is_some() };
        match condition_mistake(head, &condition.operand).or_else(|| condition.mistake()) {
            Some(advice) if !condition.is_literal => {
                Err(wrong(&format!("{advice}; if the value is meant as it stands, write it as in label==\"TEXT\"")))
            }
            _ => Ok(condition),
        }
    }

    /// Returns advice if the operand would be compared as text, but appears to be something else.
    fn mistake(&self) -> Option<&'static str> {
        let (operand, is_field) = (self.operand.as_str(), self.field().is_some());
        let begins_word = |rest: &str| rest.starts_with(char::is_alphanumeric);
        Some(match self.operator {
            _ if is_field && operand.starts_with(':') && parse_field(operand).is_some() => {
                "a field cannot be compared with another field"
            }
            Operator::AtLeast | Operator::AtMost if number(operand).is_none() && !sorts_as_text(operand) => {
                "write a number as in :total>=1000.5, without commas or a unit, and a date as in :day>=2026-05-01"
            }
            Operator::Equals if is_field && operand.eq_ignore_ascii_case("null") => {
                "test for a field that is null or missing as in !:note^="
            }
            Operator::Equals if operand.strip_prefix(['!', '^', '*', '~']).is_some_and(begins_word) => {
                "its operator must be =, ^=, *=, >= or <=, and a ! comes before the name"
            }
            Operator::Equals | Operator::Begins
                if operand.ends_with('*') && !operand.ends_with("**") && !operand.ends_with("/*") =>
            {
                "there are no wildcards; ^= tests the beginning of a text, and *= any part"
            }
            _ => return None,
        })
    }

    /// A value that the message lacks fails the test, so that the negated condition holds.
    pub fn holds(&self, subject: Subject<'_>) -> bool {
        let properties = subject.properties;
        let passes = match &self.part {
            Part::Label => self.passes(properties.label.as_bytes()),
            Part::Priority => self.passes(properties.priority.get().to_string().as_bytes()),
            Part::Body => self.passes(subject.body),
            Part::Header(name) => properties.extension.iter().any(|(other, value)| other == name && self.passes(value)),
            Part::Field(field) => subject
                .fields
                .and_then(|fields| fields.value(field).ok())
                .is_some_and(|value| self.field_passes(&value)),
        };
        passes != self.is_negated
    }

    pub(crate) fn field(&self) -> Option<&Field> {
        match &self.part {
            Part::Field(field) => Some(field),
            _ => None,
        }
    }

    pub(crate) fn tests_body(&self) -> bool {
        self.part == Part::Body
    }

    fn field_passes(&self, value: &Value<'_>) -> bool {
        let (text, operand) = (value.text(), self.operand.as_str());
        // XML has no quotes that would tell the codes 0815 and 12E3 from numbers.
        let may_be_code = value.is_untyped() && (!is_json_number(operand.as_bytes()) || operand.contains(['e', 'E']));
        match (self.operator, value.kind()) {
            _ if self.is_literal => self.passes(text.as_bytes()),
            (Operator::Equals, ValueKind::Bool) => text.eq_ignore_ascii_case(operand),
            (Operator::Equals, ValueKind::Number) if !may_be_code => {
                text == operand || compare_numbers(text, operand) == Some(Ordering::Equal)
            }
            _ => self.passes(text.as_bytes()),
        }
    }

    fn passes(&self, value: &[u8]) -> bool {
        let operand = self.operand.as_bytes();
        match self.operator {
            Operator::Equals => value == operand,
            Operator::Begins => value.starts_with(operand),
            Operator::Contains => memchr::memmem::find(value, operand).is_some(),
            Operator::AtLeast => self.compare(value).is_some_and(Ordering::is_ge),
            Operator::AtMost => self.compare(value).is_some_and(Ordering::is_le),
        }
    }

    /// Compares numbers or instants if the operand is one, and otherwise bytes, which orders dates such as 2026-05-01.
    fn compare(&self, value: &[u8]) -> Option<Ordering> {
        let instant = |text: &str| text.parse::<Timestamp>().ok().filter(|_| !self.is_literal);
        if let Some(operand) = instant(&self.operand)
            && let Some(value) = str::from_utf8(value).ok().and_then(instant)
        {
            return Some(value.cmp(&operand));
        }
        match number(&self.operand).filter(|_| !self.is_literal) {
            Some(_) => compare_numbers(str::from_utf8(value).ok()?.trim(), &self.operand),
            None => Some(value.cmp(self.operand.as_bytes())),
        }
    }
}

/// Splits a condition at its operator. The quoted name of a field may contain `=`.
fn split(test: &str) -> Option<(&str, Operator, &str)> {
    let (is_field, mut is_quoted) = (test.starts_with(':'), false);
    let (name, operand) = test.split_once(|character| {
        is_quoted ^= is_field && character == '"';
        character == '=' && !is_quoted
    })?;
    let signs = [('^', Operator::Begins), ('*', Operator::Contains), ('>', Operator::AtLeast), ('<', Operator::AtMost)];
    let signed = signs.into_iter().find_map(|(sign, operator)| Some((name.strip_suffix(sign)?, operator, operand)));
    signed.or(Some((name, Operator::Equals, operand)))
}

/// Whether the order of bytes suits an operand: a word, or a date or time whose parts have fixed widths and begin with
/// the largest. It does not suit `1_000`, `EUR 5`, `1.2.10` or `31.12.2026`.
fn sorts_as_text(operand: &str) -> bool {
    let pattern = operand.replace(|c: char| c.is_ascii_digit(), "0").replace('/', "-");
    let is_time = ["0000-00", "0000-W00", "0000-Q0"].contains(&pattern.as_str())
        || ["0000-00-00", "00000000T", "00:00"].iter().any(|start| pattern.starts_with(start));
    is_time && !pattern.ends_with(['m', 'M']) || operand.starts_with(char::is_alphabetic) && !pattern.contains(" 0")
}

/// Whole numbers are compared exactly, because ids can exceed the precision of a float.
fn compare_numbers(one: &str, other: &str) -> Option<Ordering> {
    match (one.parse::<i128>(), other.parse::<i128>()) {
        (Ok(one), Ok(other)) => Some(one.cmp(&other)),
        _ => number(one)?.partial_cmp(&number(other)?),
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

#[cfg(test)]
mod tests {
    use handfast_protocol::Priority;

    use super::*;

    #[test]
    fn each_part_is_tested_with_each_operator() {
        let headers = [("region", "emea"), ("region", "apac"), ("query", "a=b"), ("size", "10")];
        let properties = Properties {
            label: "urgent order".to_owned(),
            priority: Priority::new(5).unwrap(),
            extension: headers.map(|(name, value)| (name.to_owned(), value.into())).into(),
            ..Properties::default()
        };
        let body = br#"{"to": {"Country": "DE"}, "total": 12.50, "id": 9007199254740993, "article": "0815",
                        "day": "2026-05-01", "paid": true, "note": null, "a=b": "c", "at": "2026-05-01T08:00-05:00"}"#;
        let fields = Parameters::parse(body).unwrap();
        let subject = Subject { properties: &properties, body, fields: Some(&fields) };
        let holding = "label^=urgent label*=der priority=5 priority>=5 priority<=5 body*=Country region=apac query=a=b \
                       size>=9 :to.country=DE :total=12.5 :total>=9 :article=0815 :article<=900 :day>=2026-04-30 \
                       :paid=true :paid=True :total==\"12.50\" size<==\"9\" :\"a=b\"=c :at>=2026-05-01T09:00Z";
        let failing = "label=urgent label^=order priority>=6 priority<=4 body^=to Region=emea missing^= region>=1 \
                       :total<=12 :id=9007199254740992 :article=815 :day<=2026-04-30 :note^= :total==\"12.5\" \
                       :missing*=";
        for (texts, expected) in [(holding, true), (failing, false)] {
            for text in texts.split(' ') {
                assert_eq!(Condition::parse(text).unwrap().holds(subject), expected, "{text}");
                assert_eq!(Condition::parse(&format!("!{text}")).unwrap().holds(subject), !expected, "!{text}");
            }
        }
    }

    #[test]
    fn what_would_be_misread_is_refused_unless_it_is_a_literal() {
        let numbers =
            [" 1000", "1000 ", "1_000", "1 000", "1'000", "1k", "$5", "EUR 5", "31.12.2026", "2026-5-1", "9:30", ""];
        let texts = [">1000", "<5", " DE", "\u{a0}DE", "DE ", "'DE'", "“DE”", "!DE", "D*", "null", ":b"];
        let pairs = ["1 and :b=2", "1 OR b>2", "1&&:b=2", "1, :b=2", "1 label^=b"];
        for (head, operands) in [(":a>", &numbers[..]), (":a", &texts), (":a", &pairs)] {
            for operand in operands {
                assert!(Condition::parse(&format!("{head}={operand}")).is_err(), "{operand}");
                assert_eq!(Condition::parse(&format!("{head}==\"{operand}\"")).unwrap().operand, *operand);
            }
        }
        for text in [r#":a=="1" and :b=="2""#, "not label=a", "priority>3 and label=a", "label=\"a\""] {
            assert!(Condition::parse(text).is_err(), "{text}");
        }
        for text in ["body*= a ", "label^=Re: ", "body^=<?xml", ":tags*=\"new\"", ":a=R and D", ":a>=M", ":a<=08:30"] {
            assert!(Condition::parse(text).is_ok(), "{text}");
        }
    }

    #[test]
    fn what_could_never_hold_is_refused() {
        let operators = ["colour", "a!=b", "a==b", "a = b", "a~=b", "a>5", "priority^=5", "priority>=8", ":\"a=b"];
        for text in ["", "=red", "!!a=b", ":a b=c", ":=a", ":a=\"b\"", ":a>=1,000"].into_iter().chain(operators) {
            assert!(Condition::parse(text).is_err(), "{text}");
        }
    }
}
