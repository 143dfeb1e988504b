//! The URL of a data source: `odbc://USER@SOURCE?OPTIONS`. It only names an entry of `odbc.ini`, because a connection
//! string could make the driver manager load any library.

use std::str::FromStr;

use handfast_db::{FiledLogin, Secrets};
use handfast_protocol::ResourceName;
use percent_encoding::percent_decode_str;

use crate::dialect::{FILE_DIALECT, dialect_names};
use crate::failure::Failure;

pub const SCHEME: &str = "odbc://";

/// ODBC's `SQL_MAX_DSN_LENGTH`.
const SOURCE_BYTES_MAX: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// Empty if the secret file, the data source or the operating system supplies the login.
    pub user: String,
    pub source: String,
    pub dialect: Option<String>,
    pub commits_are_durable: bool,
    /// The user confirms that triggers meet no column like `NVARCHAR`, so the driver need not convert UTF-8.
    pub has_no_nvarchar: bool,
}

impl FromStr for Address {
    type Err = Failure;

    /// No error repeats the text, which may contain a password.
    fn from_str(url: &str) -> Result<Address, Failure> {
        let invalid = |why: &str| Failure::Address(why.to_owned());
        let rest = url.strip_prefix(SCHEME).ok_or_else(|| invalid("it must begin with odbc://"))?;
        let (user, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (source, query) = rest.split_once('?').map_or((rest, None), |(source, query)| (source, Some(query)));
        // The second form is Oracle's.
        if user.contains([':', '/']) {
            return Err(invalid("it has a password; put the URL with the password into a secret file"));
        }
        let decoded = |text| percent_decode_str(text).decode_utf8().map_err(|_| invalid("it is not UTF-8"));
        let (user, source) = (decoded(user)?.into_owned(), decoded(source)?.into_owned());
        let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | ' ');
        if !(1..=SOURCE_BYTES_MAX).contains(&source.len()) || !source.chars().all(is_plain) {
            return Err(invalid(
                "it must name a data source of odbc.ini, with up to 32 letters, digits, spaces or _ - . ; the driver, \
                 the host and all other settings belong into that file",
            ));
        }
        if user.contains(|c: char| c.is_control() || ";{}=".contains(c)) {
            return Err(invalid("its user has one of the characters ; { } ="));
        }
        let mut address = Address { user, source, dialect: None, commits_are_durable: false, has_no_nvarchar: false };
        let is_known = |name: &str| name == FILE_DIALECT || dialect_names().contains(&name);
        for option in query.into_iter().flat_map(|query| query.split('&')) {
            match option.strip_prefix("dialect=") {
                Some(name) if is_known(name) && address.dialect.is_none() => address.dialect = Some(name.to_owned()),
                Some(_) => return Err(invalid(&format!("it takes one dialect of {}", dialect_names().join(", ")))),
                None if option == "commits-are-durable" => address.commits_are_durable = true,
                None if option == "no-nvarchar" => address.has_no_nvarchar = true,
                None => return Err(invalid("its only options are dialect=NAME, commits-are-durable and no-nvarchar")),
            }
        }
        Ok(address)
    }
}

impl Address {
    /// Only a secret file binds a password to a data source. A variable's would go to whichever is registered (S13).
    pub async fn filed_login(&self, name: &ResourceName, secrets: &Secrets) -> Result<Option<FiledLogin>, Failure> {
        let logins_of = |url: &str| url.parse::<Address>().iter().map(|filed| filed.login(&filed.user)).collect();
        Ok(secrets.filed_login(name, &self.user, |user| vec![self.login(user)], logins_of).await?)
    }

    fn login(&self, user: &str) -> String {
        format!("{SCHEME}{user}@{}", self.source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_data_source_and_nothing_else() {
        let address: Address = "odbc://shop%5Capp@Main shop?dialect=oracle&commits-are-durable".parse().unwrap();
        assert_eq!((address.user.as_str(), address.source.as_str()), ("shop\\app", "Main shop"));
        assert_eq!((address.dialect.as_deref(), address.commits_are_durable), (Some("oracle"), true));
        for refused in [
            "odbc://",
            "odbc://Driver=/tmp/secret.so",
            "odbc://app@shop;PWD=secret",
            "odbc://app@%7Bsecret%7D",
            "odbc://app@../secret",
            "odbc://app@secret:1433",
            "odbc://app:secret@shop",
            "odbc://app/secret@shop",
            "odbc://app:se?cret@shop",
            "odbc://app%3BDriver=secret@shop",
            "odbc://app@shop?password=secret",
            "odbc://app@shop?dialect=secret",
            "odbc://app@shop?dialect=oracle&dialect=generic",
        ] {
            assert!(
                !refused.parse::<Address>().unwrap_err().to_string().replace("secret file", "").contains("secret"),
                "{refused}"
            );
        }
    }
}
