//! Parsing and formatting of byte sizes such as `1024`, `64KiB`, `4MiB` and `1GiB`.

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a number of bytes such as 65536, 64KiB, 4MiB or 1GiB")]
pub struct ByteCountError(pub String);

/// Parses an integer with an optional unit. A number without a unit is in bytes.
pub fn parse_byte_count(text: &str) -> Result<u64, ByteCountError> {
    let parse = || {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let (number, unit) = text.split_at(digits);
        let unit: u64 = match unit {
            "" => 1,
            "KiB" => 1 << 10,
            "MiB" => 1 << 20,
            "GiB" => 1 << 30,
            _ => return None,
        };
        number.parse::<u64>().ok()?.checked_mul(unit)
    };
    parse().ok_or_else(|| ByteCountError(text.to_owned()))
}

/// Formats a size without rounding, such as `1 GiB` or `1000 bytes`.
pub fn exact_byte_count(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let fits = |(shift, _): &(u32, &str)| bytes > 0 && bytes.trailing_zeros() >= *shift;
    match units.into_iter().find(fits) {
        Some((shift, unit)) => format!("{} {unit}", bytes >> shift),
        None if bytes == 1 => "1 byte".to_owned(),
        None => format!("{bytes} bytes"),
    }
}

/// Formats a rounded size, such as `64.0 MiB`.
pub fn show_byte_count(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let (mut shown, mut unit) = (bytes as f64, 0);
    while shown >= 999.5 && unit + 1 < UNITS.len() {
        shown /= 1024.0;
        unit += 1;
    }
    let decimals = if unit == 0 || shown >= 99.95 { 0 } else { 1 };
    format!("{shown:.decimals$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_a_number_and_a_unit() {
        let table = [("0", 0), ("100", 100), ("64KiB", 65_536), ("4MiB", 4 << 20), ("2GiB", 2 << 30)];
        for (text, bytes) in table {
            assert_eq!(parse_byte_count(text), Ok(bytes));
        }
        let table = [(0, "0 B"), (999, "999 B"), (1000, "1.0 KiB"), (64 << 20, "64.0 MiB"), (300 << 20, "300 MiB")];
        for (bytes, shown) in table {
            assert_eq!(show_byte_count(bytes), shown);
        }
        assert_eq!(show_byte_count(u64::MAX), "16777216 TiB");
        let table = [
            (0, "0 bytes"),
            (1, "1 byte"),
            (1000, "1000 bytes"),
            (10 << 10, "10 KiB"),
            (3 << 29, "1536 MiB"),
            (1 << 40, "1024 GiB"),
        ];
        for (bytes, shown) in table {
            assert_eq!(exact_byte_count(bytes), shown);
        }
        for text in ["", "MiB", "4MB", "4 MiB", "-1", "1.5GiB", "99999999999999GiB"] {
            assert_eq!(parse_byte_count(text), Err(ByteCountError(text.to_owned())));
        }
    }
}
