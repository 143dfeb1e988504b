//! A backup as a tar archive (P155): its files, then `checksums`, and `identity` last.
//!
//! tar has checksums only for headers, and most readers accept an archive that ends between two files. So `checksums`
//! has a line for every other file, and [`read`] returns the identity only if all of them match. It takes them in any
//! order and from any one directory, because people unpack archives and pack them again.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

use crc32c::{Crc32cReader, crc32c};
use handfast_protocol::Timestamp;
use tar::{Archive, Builder, EntryType, Header};

use super::data_directory::NAME;
use super::identity::Identity;
use crate::limits::ARCHIVE_FILES_MAX;

pub(super) const IDENTITY: &str = "identity";
pub(super) const AUTHORITY: &str = "tls/authority.pem";
const CHECKSUMS: &str = "checksums";

/// The unit of a tar archive. A header is one block, and two blocks of zeros are the end.
const BLOCK_BYTES: u64 = 512;
const PATH_BYTES_MAX: usize = 64;
const CHECKSUMS_BYTES_MAX: u64 = (ARCHIVE_FILES_MAX * 2 * PATH_BYTES_MAX) as u64;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("the input is empty")]
    Empty,
    #[error("the input is not a Handfast backup; decrypt or decompress it first, if necessary")]
    NoArchive,
    #[error("the archive is truncated")]
    Truncated,
    #[error("the archive is damaged: {0}")]
    Damaged(&'static str),
    #[error(
        "the archive has the entry {0:?}, which is not a file of this backup; if it was packed again, pack only the \
         original files, each once, as regular files with short paths"
    )]
    Foreign(String),
    #[error("the archive lacks the file {0:?}; if it was packed again, pack all of the original files")]
    Missing(String),
    #[error("the archive has no file \"checksums\"; if it is a packed backup directory, unpack it with tar instead")]
    NoChecksums,
    #[error("the archive is damaged: the file {0:?} does not match its line in the checksums")]
    Changed(String),
    #[error("this version cannot read the backup's identity; restore it with the version that has made it")]
    UnknownIdentity,
    #[error("the archive is damaged or cannot be read: {0}")]
    Read(#[from] io::Error),
    #[error("cannot unpack {path}: {cause}")]
    Unpack { path: String, cause: io::Error },
}

/// What an archive consists of, apart from the bytes of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Contents {
    /// The relative path and the length of each file but the identity.
    pub files: Vec<(String, u64)>,
    pub identity: Identity,
    /// The time of the backup. The archive keeps it to the second.
    pub up_to: Timestamp,
}

impl Contents {
    /// The length of the archive.
    pub fn bytes(&self) -> u64 {
        let identity = (IDENTITY.to_owned(), self.identity.to_string().len() as u64);
        let files = || self.files.iter().chain([&identity]);
        let checksums: u64 = files().map(|(path, length)| line(0, *length, path).len() as u64).sum();
        let lengths = files().map(|(_, length)| *length).chain([checksums]);
        lengths.map(|length| BLOCK_BYTES + length.next_multiple_of(BLOCK_BYTES)).sum::<u64>() + 2 * BLOCK_BYTES
    }

    /// Writes the archive. `open` supplies the bytes of each file.
    pub fn write<R: Read>(&self, out: impl Write, mut open: impl FnMut(&str) -> io::Result<R>) -> io::Result<()> {
        let (mut archive, mut checksums) = (Builder::new(out), String::new());
        for (path, length) in &self.files {
            let mut file = open(path)?.take(*length);
            let mut summed = Crc32cReader::new(&mut file);
            archive.append_data(&mut self.header(*length), path, &mut summed)?;
            checksums += &line(summed.crc32c(), *length, path);
            if file.limit() > 0 {
                return Err(io::Error::other(format!("{path} has become shorter")));
            }
        }
        let identity = self.identity.to_string();
        checksums += &identity_line(identity.as_bytes());
        for (path, text) in [(CHECKSUMS, checksums), (IDENTITY, identity)] {
            archive.append_data(&mut self.header(text.len() as u64), path, text.as_bytes())?;
        }
        archive.into_inner()?.flush()
    }

    fn header(&self, length: u64) -> Header {
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::Regular);
        header.set_size(length);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.up_to.0 / 1000);
        header
    }
}

fn line(crc: u32, length: u64, path: &str) -> String {
    format!("{crc:08x} {length} {path}\n")
}

fn identity_line(text: &[u8]) -> String {
    line(crc32c(text), text.len() as u64, IDENTITY)
}

/// Whether a backup can have a file with this path. No such path leaves the directory.
fn is_of_backup(path: &str) -> bool {
    let is_plain = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    match path.split_once('/') {
        Some(("log" | "store", name)) => is_plain(name) && path.len() <= PATH_BYTES_MAX,
        _ => [NAME, AUTHORITY, CHECKSUMS, IDENTITY].contains(&path),
    }
}

/// Splits an entry's path into the directory that was packed and a path of a backup.
fn split_path(entry: &str) -> Option<(&str, &str)> {
    let entry = entry.trim_start_matches("./");
    let starts = std::iter::once(0).chain(entry.match_indices('/').map(|(slash, _)| slash + 1));
    let (directory, path) = starts.map(|start| entry.split_at(start)).find(|(_, path)| is_of_backup(path))?;
    directory.split_terminator('/').all(|name| !["", ".."].contains(&name)).then_some((directory, path))
}

/// Whether tar or macOS adds such entries by itself.
fn is_metadata(kind: EntryType, entry: &str) -> bool {
    matches!(kind, EntryType::Directory | EntryType::XHeader | EntryType::XGlobalHeader)
        || entry.rsplit('/').next().is_some_and(|name| name.starts_with("._") || name == ".DS_Store")
}

/// Reads an archive to its end. `unpack` must consume each file, and nothing that it gets is valid unless this succeeds.
pub fn read(
    input: impl Read,
    mut unpack: impl FnMut(&str, &mut dyn Read) -> io::Result<()>,
) -> Result<Contents, ArchiveError> {
    let mut input = BufReader::new(input);
    if input.fill_buf()?.is_empty() {
        return Err(ArchiveError::Empty);
    }
    let mut archive = Archive::new(input);
    // Without `raw`, an extension header of any size would be read into memory.
    let mut entries = archive.entries()?.raw(true).peekable();
    if !matches!(entries.peek(), Some(Ok(_))) {
        return Err(ArchiveError::NoArchive);
    }
    let (mut files, mut found) = (Vec::new(), BTreeMap::new());
    let (mut root, mut listed, mut identity) = (None, None, None);
    for entry in entries {
        let entry = entry?;
        let (name, kind) = (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), entry.header().entry_type());
        if is_metadata(kind, &name) {
            continue;
        }
        let is_expected = |&(directory, path): &(&str, &str)| {
            kind.is_file() && root.get_or_insert_with(|| directory.to_owned()) == directory && !found.contains_key(path)
        };
        let Some((_, path)) = split_path(&name).filter(is_expected) else { return Err(ArchiveError::Foreign(name)) };
        let (length, seconds) = (entry.size(), entry.header().mtime()?);
        let mut file = entry.take(length);
        match path {
            IDENTITY => {
                let text = read_small(file, BLOCK_BYTES)?;
                found.insert(path.to_owned(), identity_line(&text));
                identity = Some((text, Timestamp(seconds.saturating_mul(1000))));
            }
            CHECKSUMS => listed = Some(read_small(file, CHECKSUMS_BYTES_MAX)?),
            _ if files.len() == ARCHIVE_FILES_MAX => return Err(ArchiveError::Damaged("it has too many files")),
            _ => {
                let mut summed = Crc32cReader::new(&mut file);
                unpack(path, &mut summed).map_err(|cause| ArchiveError::Unpack { path: path.to_owned(), cause })?;
                found.insert(path.to_owned(), line(summed.crc32c(), length, path));
                if file.limit() > 0 {
                    return Err(ArchiveError::Truncated);
                }
                files.push((path.to_owned(), length));
            }
        }
    }
    // The entries have ended with the input, or with the first block of zeros.
    if count_zeros(archive.into_inner())? < BLOCK_BYTES {
        return Err(ArchiveError::Truncated);
    }
    let (identity, up_to) = identity.ok_or_else(|| ArchiveError::Missing(IDENTITY.to_owned()))?;
    compare(&String::from_utf8_lossy(&listed.ok_or(ArchiveError::NoChecksums)?), found)?;
    match Identity::decode(&String::from_utf8_lossy(&identity)) {
        Ok((identity, None)) => Ok(Contents { files, identity, up_to }),
        Ok((_, Some(_))) | Err(_) => Err(ArchiveError::UnknownIdentity),
    }
}

/// `found` has the line that each file of the archive needs in the checksums.
fn compare(checksums: &str, mut found: BTreeMap<String, String>) -> Result<(), ArchiveError> {
    for listed in checksums.split_inclusive('\n') {
        let path = listed.split_whitespace().nth(2).filter(|path| is_of_backup(path));
        let path = path.ok_or(ArchiveError::Damaged("its checksums are unreadable"))?;
        if found.remove(path).ok_or_else(|| ArchiveError::Missing(path.to_owned()))? != listed {
            return Err(ArchiveError::Changed(path.to_owned()));
        }
    }
    found.pop_first().map_or(Ok(()), |(unlisted, _)| Err(ArchiveError::Foreign(unlisted)))
}

fn read_small(mut file: io::Take<impl Read>, bytes_max: u64) -> Result<Vec<u8>, ArchiveError> {
    if file.limit() > bytes_max {
        return Err(ArchiveError::Damaged("its checksums or its identity are too long"));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    if file.limit() > 0 { Err(ArchiveError::Truncated) } else { Ok(bytes) }
}

/// Reads the rest of the input, in which a tape may have added zeros.
fn count_zeros(rest: impl BufRead) -> Result<u64, ArchiveError> {
    rest.bytes().try_fold(0, |count, byte| match byte? {
        0 => Ok(count + 1),
        _ => Err(ArchiveError::Damaged("it continues after its end")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> (Contents, Vec<u8>) {
        let identity = format!("version 1\nrole queue-manager\nmanager {:032}\nincarnation 1\ninode 0\nborn 0\n", 7);
        let files =
            [("log/1.log", 0), ("store/CURRENT", 512), (NAME, 3)].map(|(path, length)| (path.to_owned(), length));
        let contents = Contents { files: files.into(), identity: identity.parse().unwrap(), up_to: Timestamp(9000) };
        let mut bytes = Vec::new();
        contents.write(&mut bytes, |_| Ok(io::repeat(b'x'))).unwrap();
        (contents, bytes)
    }

    fn unpacked(bytes: &[u8]) -> Result<(Contents, Vec<u8>), ArchiveError> {
        let mut data = Vec::new();
        Ok((read(bytes, |_, file| file.read_to_end(&mut data).map(drop))?, data))
    }

    #[test]
    fn p155_no_cut_and_no_changed_byte_restores_other_data() {
        let (contents, bytes) = sample();
        assert_eq!(contents.bytes(), bytes.len() as u64);
        let whole = (contents, vec![b'x'; 515]);
        assert_eq!(unpacked(&bytes).unwrap(), whole);
        for at in 0..bytes.len() {
            assert!(unpacked(&bytes[..at]).is_err(), "cut at {at}");
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(unpacked(&changed).ok().is_none_or(|found| found == whole), "changed at {at}");
        }
        assert!(unpacked(&bytes[512..]).is_err() && unpacked(&bytes.repeat(2)).is_err());
    }

    type Files = Vec<(String, Vec<u8>)>;

    fn repacked(change: impl Fn(&mut Files)) -> Result<(Contents, Vec<u8>), ArchiveError> {
        let ((contents, bytes), mut files) = (sample(), Files::new());
        for entry in Archive::new(&bytes[..]).entries().unwrap() {
            let (mut entry, mut data) = (entry.unwrap(), Vec::new());
            entry.read_to_end(&mut data).unwrap();
            files.push((entry.path().unwrap().display().to_string(), data));
        }
        change(&mut files);
        let mut archive = Builder::new(Vec::new());
        for (path, data) in files {
            archive.append_data(&mut contents.header(data.len() as u64), path, &data[..]).unwrap();
        }
        unpacked(&archive.into_inner().unwrap())
    }

    #[test]
    fn p155_a_repacked_archive_is_read_or_its_difference_is_named() {
        assert_eq!(repacked(|files| files.reverse()).unwrap().1.len(), 515);
        assert_eq!(repacked(|files| files.push(("store/._CURRENT".into(), vec![1]))).unwrap().0, sample().0);
        let error = |change: fn(&mut Files)| format!("{:?}", repacked(change).unwrap_err());
        assert_eq!(error(|files| drop(files.remove(1))), r#"Missing("store/CURRENT")"#);
        assert_eq!(error(|files| drop(files.remove(3))), "NoChecksums");
        assert_eq!(error(|files| drop(files.remove(4))), r#"Missing("identity")"#);
        assert_eq!(error(|files| files[2].1.push(0)), r#"Changed("name")"#);
        assert_eq!(error(|files| files[2].0 = "other/name".into()), r#"Foreign("other/name")"#);
        assert_eq!(error(|files| files.push(files[2].clone())), r#"Foreign("name")"#);
        assert_eq!(error(|files| files.push(("store/LOG".into(), vec![]))), r#"Foreign("store/LOG")"#);
    }

    #[test]
    fn only_the_regular_files_of_a_backup_are_unpacked() {
        let paths = ["../name", "/name", "store/../../name", "store/..", "store/", "log/a/b", "tls/member.pem"];
        let kinds = [EntryType::Symlink, EntryType::Link, EntryType::GNULongName];
        for (path, kind) in
            paths.map(|path| (path, EntryType::Regular)).into_iter().chain(kinds.map(|kind| (NAME, kind)))
        {
            let mut header = sample().0.header(0);
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_entry_type(kind);
            header.set_cksum();
            let refused = read(&header.as_bytes()[..], |_, _| panic!("{path} is unpacked"));
            assert!(matches!(refused, Err(ArchiveError::Foreign(_))), "{path}: {refused:?}");
        }
    }
}
