//! The token with which a dependent joins a transaction (P106).

use std::fmt;

use handfast_protocol::GlobalId;
use sha2::{Digest, Sha256};

const PREFIX: &str = "hft_";
const SECRET_BYTES: usize = 16;

/// A transaction's id with a random secret. It names no server and no user.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub id: GlobalId,
    pub secret: [u8; SECRET_BYTES],
}

impl Token {
    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Token> {
        let digits = text.strip_prefix(PREFIX)?.as_bytes();
        let digit = |digit: &u8| u8::try_from(char::from(*digit).to_digit(16)?).ok();
        let byte = |pair: &[u8]| Some(digit(pair.first()?)? << 4 | digit(pair.get(1)?)?);
        let bytes: Vec<u8> = digits.chunks(2).map(byte).collect::<Option<_>>()?;
        let (id, secret) = bytes.split_at_checked(GlobalId::BYTES)?;
        Some(Token { id: GlobalId::from_bytes(id)?, secret: secret.try_into().ok()? })
    }

    /// What the coordinator keeps. The time that a comparison of hashes takes tells nothing about the secret.
    pub(crate) fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.secret).into()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        self.id.to_bytes().iter().chain(&self.secret).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Omits the secret, so that it cannot reach a log.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_token_is_read() {
        let token = Token { id: GlobalId::from_bytes(&[7; GlobalId::BYTES]).unwrap(), secret: [0xab; SECRET_BYTES] };
        let text = token.to_string();
        assert!(!format!("{token:?}").contains("abab"));
        assert_eq!((text.len(), Token::parse(&text)), (116, Some(token)));
        for wrong in
            ["", "hft_", &text[4..], &text[..115], &text[..114], &format!("{text}00"), &text.replace("ab", "ü")]
        {
            assert_eq!(Token::parse(wrong), None, "{wrong}");
        }
    }
}
