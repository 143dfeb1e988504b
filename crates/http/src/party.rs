//! The id by which requests name their part in a transaction: `ID` for its owner, and `ID.1` for its first dependent.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;

use handfast_client::Transaction;
use handfast_protocol::{GlobalId, GlobalIdError};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Party {
    pub transaction: GlobalId,
    pub dependent: Option<u32>,
}

impl Party {
    pub fn of(transaction: &Transaction) -> Party {
        Party { transaction: transaction.id(), dependent: transaction.dependent() }
    }

    pub fn owner(transaction: GlobalId) -> Party {
        Party { transaction, dependent: None }
    }
}

impl FromStr for Party {
    type Err = GlobalIdError;

    fn from_str(text: &str) -> Result<Party, GlobalIdError> {
        let Some((id, number)) = text.split_once('.') else { return text.parse().map(Party::owner) };
        let number: NonZeroU32 = number.parse().map_err(|_| GlobalIdError(text.to_owned()))?;
        Ok(Party { transaction: id.parse()?, dependent: Some(number.get()) })
    }
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.transaction.fmt(f)?;
        self.dependent.map_or(Ok(()), |number| write!(f, ".{number}"))
    }
}
