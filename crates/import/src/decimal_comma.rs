//! Parses numbers with a decimal comma, as written in most of Europe and South America.

/// The meaning of a field if commas are decimal.
#[derive(Debug, PartialEq, Eq)]
pub enum Decimal {
    /// The number as JSON writes it.
    Number(Vec<u8>),
    Text,
}

/// `-? digits (. three digits)* (, digits)?`, with a comma or a point.
pub fn decimal(field: &[u8]) -> Decimal {
    let (sign, digits) = field.strip_prefix(b"-").map_or((&b""[..], field), |digits| (&b"-"[..], digits));
    let mut parts = digits.splitn(2, |byte| *byte == b',');
    let (whole, fraction) = (parts.next().unwrap_or_default(), parts.next());
    let groups: Vec<&[u8]> = whole.split(|byte| *byte == b'.').collect();
    let is_grouped = groups.len() > 1;
    let is_number = groups.iter().chain(&fraction).all(|part| !part.is_empty() && part.iter().all(u8::is_ascii_digit))
        && (groups[0] == b"0" && !is_grouped || groups[0][0] != b'0')
        && (!is_grouped || groups[0].len() <= 3 && groups[1..].iter().all(|group| group.len() == 3));
    match (is_number, fraction) {
        (true, Some(fraction)) => Decimal::Number([sign, &groups.concat(), b".", fraction].concat()),
        (true, None) if is_grouped => Decimal::Number([sign, &groups.concat()].concat()),
        _ => Decimal::Text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_are_decimal_and_points_group_digits() {
        let table = [
            ("9,90", "9.90"),
            ("-0,5", "-0.5"),
            ("1.234,56", "1234.56"),
            ("1.234", "1234"),
            ("12.345.678", "12345678"),
            ("12345678901234567890,12", "12345678901234567890.12"),
        ];
        for (field, number) in table {
            assert_eq!(decimal(field.as_bytes()), Decimal::Number(number.into()), "{field}");
        }
        for text in [
            "",
            "-",
            ",",
            "1,",
            ",5",
            "1,2,3",
            "007,5",
            "24.12",
            "1.23,4",
            "1.2345",
            "a,1",
            "1,a",
            "12",
            "0.123",
            "24.12.2024",
        ] {
            assert_eq!(decimal(text.as_bytes()), Decimal::Text, "{text}");
        }
    }
}
