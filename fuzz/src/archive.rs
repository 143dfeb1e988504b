//! The input of `handfast restore`. No path leaves the directory, and an accepted archive can be written and read again.

use std::io::Cursor;
use std::path::{Component, Path};

use handfast_server::storage::archive::{Contents, read};

pub fn check(bytes: &[u8]) {
    for bytes in [bytes, &with_header_checksums(bytes)] {
        let Some((contents, files)) = unpack(bytes) else { continue };
        let (mut again, mut each) = (Vec::new(), files.iter());
        contents.write(&mut again, |_| Ok(Cursor::new(each.next().expect("it was unpacked")))).expect("it was read");
        assert_eq!(again.len() as u64, contents.bytes());
        let (second, second_files) = unpack(&again).expect("it was just written");
        assert_eq!((second.files, second.identity, second_files), (contents.files, contents.identity, files));
    }
}

fn unpack(bytes: &[u8]) -> Option<(Contents, Vec<Vec<u8>>)> {
    let mut files = Vec::new();
    let contents = read(bytes, |path, file| {
        assert!(Path::new(path).components().all(|part| matches!(part, Component::Normal(_))), "{path}");
        let mut data = Vec::new();
        file.read_to_end(&mut data)?;
        files.push(data);
        Ok(())
    });
    Some((contents.ok()?, files))
}

/// Corrects the checksum of each tar header, which would otherwise stop nearly every mutation of a path or a length.
fn with_header_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for header in bytes.as_chunks_mut::<512>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..156].copy_from_slice(format!("{sum:07o}\0").as_bytes());
    }
    bytes
}
