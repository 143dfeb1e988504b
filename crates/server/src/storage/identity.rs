//! The `identity` file of a data directory, with the marks that distinguish the original from a copy (P3).

use std::fmt;
use std::str::FromStr;

use handfast_protocol::{Incarnation, RemoteName};
use uuid::Uuid;

use crate::runtime::role::Role;

/// The content of the `identity` file: the server's role, id and incarnation, and the file's marks. A copied file has a
/// different inode or creation time, so its marks no longer match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub role: Role,
    pub manager_id: Uuid,
    pub incarnation: Incarnation,
    pub marks: Marks,
}

/// The properties by which a file differs from its copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks {
    pub inode: u64,
    /// The creation time in nanoseconds since 1970; 0 if the file system does not record it.
    pub born: u128,
}

/// The lines that version 2 of the file adds for a member of a cluster (P63).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberIdentity {
    pub number: u64,
    pub name: RemoteName,
}

/// The highest version of the file's format. A single server writes version 1.
const VERSION: u32 = 2;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityUnreadable {
    #[error("line {line} of the identity file is not understood")]
    Line { line: usize },
    #[error("the identity file has a format of version {version} and this binary supports up to {VERSION}")]
    Newer { version: u32 },
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "version 1")?;
        writeln!(f, "role {}", self.role.as_str())?;
        writeln!(f, "manager {}", self.manager_id.simple())?;
        writeln!(f, "incarnation {:016x}", self.incarnation.0)?;
        writeln!(f, "inode {}", self.marks.inode)?;
        writeln!(f, "born {}", self.marks.born)
    }
}

impl FromStr for Identity {
    type Err = IdentityUnreadable;

    fn from_str(text: &str) -> Result<Identity, IdentityUnreadable> {
        Ok(Identity::decode(text)?.0)
    }
}

impl Identity {
    pub(crate) fn encode(&self, member: Option<&MemberIdentity>) -> String {
        let Some(MemberIdentity { number, name }) = member else { return self.to_string() };
        format!("{}member {number}\nname {name}\n", self.to_string().replacen("version 1", "version 2", 1))
    }

    pub(crate) fn decode(text: &str) -> Result<(Identity, Option<MemberIdentity>), IdentityUnreadable> {
        let lines: Vec<&str> = text.lines().collect();
        let value = |at: usize, key: &str| {
            let value = lines.get(at).and_then(|line| line.strip_prefix(key)?.strip_prefix(' '));
            value.ok_or(IdentityUnreadable::Line { line: at + 1 })
        };
        let unreadable = |line| IdentityUnreadable::Line { line };
        let version = value(0, "version")?.parse().map_err(|_| unreadable(1))?;
        if version > VERSION {
            return Err(IdentityUnreadable::Newer { version });
        }
        let role = value(1, "role")?.parse().map_err(|_| unreadable(2))?;
        let manager_id = Uuid::try_parse(value(2, "manager")?).map_err(|_| unreadable(3))?;
        let incarnation = u64::from_str_radix(value(3, "incarnation")?, 16).map_err(|_| unreadable(4))?;
        let inode = value(4, "inode")?.parse().map_err(|_| unreadable(5))?;
        let born = value(5, "born")?.parse().map_err(|_| unreadable(6))?;
        let identity =
            Identity { role, manager_id, incarnation: Incarnation(incarnation), marks: Marks { inode, born } };
        if version < 2 {
            return Ok((identity, None));
        }
        let number = value(6, "member")?.parse().map_err(|_| unreadable(7))?;
        let name = RemoteName::new(value(7, "name")?).map_err(|_| unreadable(8))?;
        Ok((identity, Some(MemberIdentity { number, name })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_it_writes_and_names_the_line_it_cannot_read() {
        for role in Role::ALL {
            reads_and_names(role);
        }
    }

    fn reads_and_names(role: Role) {
        let identity = Identity {
            role,
            manager_id: Uuid::from_u128(7),
            incarnation: Incarnation(0xab),
            marks: Marks { inode: 9, born: 1_700_000_000_000_000_000 },
        };
        let text = identity.to_string();
        assert_eq!(text.parse(), Ok(identity));
        let broken =
            [(0, "version x"), (1, "role bridge"), (2, "manager x"), (3, "incarnation"), (4, "inode -1"), (5, "")];
        for (line, replacement) in broken {
            let mut lines: Vec<&str> = text.lines().collect();
            lines[line] = replacement;
            assert_eq!(lines.join("\n").parse::<Identity>(), Err(IdentityUnreadable::Line { line: line + 1 }));
        }
        let member = MemberIdentity { number: 8, name: RemoteName::new("beta").unwrap() };
        let of_member = text.replace("version 1", "version 2") + "member 8\nname beta\n";
        assert_eq!(identity.encode(Some(&member)), of_member);
        assert_eq!(Identity::decode(&of_member), Ok((identity, Some(member))));
        let newer = text.replace("version 1", "version 3");
        assert_eq!(newer.parse::<Identity>(), Err(IdentityUnreadable::Newer { version: 3 }));
    }
}
