//! Lists the prepared XA branches that Handfast coordinators have named.

use handfast_protocol::{PreparedName, Xid};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

/// The bare error of `XA RECOVER` for a user without XA_RECOVER_ADMIN.
const MAY_NOT_RECOVER: u16 = 1401;

/// Returns the branches of all databases of the server, and of every coordinator.
pub async fn prepared(conn: &mut Conn) -> Result<Vec<PreparedName>, Error> {
    let rows: Vec<(i64, usize, usize, String)> = conn.query("XA RECOVER CONVERT XID").await?;
    Ok(rows.iter().filter_map(|(format, gtrid_bytes, _, data)| name(*format, *gtrid_bytes, data)).collect())
}

pub fn is_recover_denied(error: &Error) -> bool {
    matches!(error, Error::Server(db_error) if db_error.code == MAY_NOT_RECOVER)
}

/// `data` is `0x`, and then the gtrid and the bqual in hexadecimal.
fn name(format: i64, gtrid_bytes: usize, data: &str) -> Option<PreparedName> {
    let (gtrid, bqual) = data.strip_prefix("0x")?.split_at_checked(gtrid_bytes.checked_mul(2)?)?;
    PreparedName::of(&format!("{format}:{gtrid}:{bqual}").parse::<Xid>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_branch_of_handfast_has_a_name() {
        let (format, data) = (i64::from(Xid::FORMAT_HANDFAST), format!("0x{}6C6564676572", "0A".repeat(40)));
        let found = name(format, 40, &data).unwrap();
        assert_eq!((found.id.to_bytes(), found.resource.as_str()), ([10; 40], "ledger"));
        for (format, gtrid_bytes, data) in [(1, 40, &*data), (-1, 40, &data), (format, 39, &data), (format, 64, &data)]
        {
            assert_eq!(name(format, gtrid_bytes, data), None);
        }
    }
}
