//! The seed for `archive`: a backup with a file of each kind.

use handfast_protocol::Timestamp;
use handfast_server::storage::archive::Contents;

use super::{Seed, seed};

pub fn seeds() -> Vec<Seed> {
    let identity = format!("version 1\nrole queue-manager\nmanager {:032}\nincarnation 1\ninode 0\nborn 0\n", 7);
    let files = [("log/1.log", 0), ("name", 3), ("store/CURRENT", 0), ("tls/authority.pem", 0)];
    let files = files.map(|(path, length)| (path.to_owned(), length)).into();
    let contents = Contents { files, identity: identity.parse().unwrap(), up_to: Timestamp(9000) };
    let mut bytes = Vec::new();
    contents.write(&mut bytes, |_| Ok(std::io::repeat(b'x'))).unwrap();
    vec![seed("archive", "backup", bytes)]
}
