//! Fuzzes certificate verification, using the input as a database's certificate, as the CA and as a revocation list.
//! Only the two `localhost` certificates that the test CA signed (X.509 v1 and v3) may be accepted.

use std::time::Duration;

use handfast_tls::database::verify_der;
use rustls::pki_types::UnixTime;

const AUTHORITY: &[u8] = include_bytes!("../corpus/certificate/openssl_authority");
const VERSION_1: &[u8] = include_bytes!("../corpus/certificate/openssl_version_1");
const VERSION_3: &[u8] = include_bytes!("../corpus/certificate/openssl_version_3");

/// A day in 2027, on which all of them are valid.
const NOW: Duration = Duration::from_secs(1_800_000_000);

pub fn check(bytes: &[u8]) {
    let verify = |server, root, list| verify_der(server, root, list, UnixTime::since_unix_epoch(NOW));
    let is_accepted = verify(bytes, AUTHORITY, &[]) == Some(Ok(()));
    let is_issued = [VERSION_1, VERSION_3].iter().any(|issued| signed_content(issued) == signed_content(bytes));
    assert!(is_issued || !is_accepted, "a certificate that the authority has not signed is accepted");
    assert!(is_accepted || ![VERSION_1, VERSION_3].contains(&bytes), "a certificate of the authority is refused");
    verify(bytes, bytes, &[]);
    verify(VERSION_1, bytes, &[]);
    verify(VERSION_3, AUTHORITY, bytes);
}

/// The first element of the outer sequence, with its header.
fn signed_content(certificate: &[u8]) -> Option<&[u8]> {
    let (header, _) = header_and_length(certificate)?;
    let inside = certificate.get(header..)?;
    let (header, length) = header_and_length(inside)?;
    inside.get(..header.checked_add(length)?)
}

fn header_and_length(der: &[u8]) -> Option<(usize, usize)> {
    match *der {
        [_, length @ 0..=0x7F, ..] => Some((2, length.into())),
        [_, 0x81, length, ..] => Some((3, length.into())),
        [_, 0x82, high, low, ..] => Some((4, u16::from_be_bytes([high, low]).into())),
        _ => None,
    }
}
