//! Tests of corrupt and missing files. Below the log's purge point the store is the only copy of the data (P29), so it
//! must return an error that names the file. It must never report a missing key, start empty or repair itself. The one
//! exception is a torn last write that nothing depends on yet.

use std::ffi::OsString;
use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use handfast_store::{Family, Store, StoreError, WriteBatch};
use handfast_store_rocksdb::{OpenError, RocksStore};
use tempfile::TempDir;

const ENTRIES: u32 = 200;

/// A closed store whose messages are in one SST file.
fn store_with_one_file() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let mut store = RocksStore::open(&path).unwrap();
    let mut batch = WriteBatch::default();
    for at in 0..ENTRIES {
        batch.put(Family::Messages, key(at), value(at));
    }
    store.write(batch).unwrap();
    store.flush().unwrap();
    drop(store);
    (dir, path)
}

fn key(at: u32) -> Bytes {
    Bytes::copy_from_slice(&at.to_be_bytes())
}

/// Bytes that compress little, so that the file has many data blocks.
fn value(at: u32) -> Bytes {
    (0..100_u32).map(|byte| ((at * 7_919 + byte * 104_729).wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}

fn only_file(dir: &Path, extension: &str) -> PathBuf {
    let matching = |path: &PathBuf| path.extension().is_some_and(|found| found.to_str() == Some(extension));
    let mut files: Vec<PathBuf> =
        fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).filter(matching).collect();
    assert_eq!(files.len(), 1, "{files:?}");
    files.remove(0)
}

/// Every value by a scan, or its error.
fn scan_all(store: &RocksStore) -> Result<Vec<Bytes>, StoreError> {
    let mut scanned = Vec::new();
    store.scan(Family::Messages, b"", b"", &mut |_, value| {
        scanned.push(Bytes::copy_from_slice(value));
        ControlFlow::Continue(())
    })?;
    Ok(scanned)
}

/// Every value by its key, or the error of the last one that is not read.
fn get_all(store: &RocksStore) -> Result<Vec<Bytes>, StoreError> {
    let mut values = Ok(Vec::new());
    for at in 0..ENTRIES {
        match store.get(Family::Messages, &key(at)) {
            Ok(Some(found)) => {
                assert_eq!(found, value(at));
                values = values.map(|values| [values, vec![found]].concat());
            }
            Ok(None) => panic!("entry {at} reads as missing"),
            Err(error) => values = Err(error),
        }
    }
    values
}

#[test]
fn a_flipped_byte_is_an_error_that_names_the_file() {
    let (_dir, path) = store_with_one_file();
    let file = only_file(&path, "sst");
    let whole = fs::read(&file).unwrap();
    let expected: Vec<Bytes> = (0..ENTRIES).map(value).collect();
    let name = file.file_name().unwrap().to_str().unwrap();
    let (mut at_open, mut at_read) = (0, 0);
    for at in (0..whole.len()).step_by(97) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        fs::write(&file, &flipped).unwrap();
        let store = match RocksStore::open(&path) {
            Ok(store) => store,
            // If a table's properties are invalid, RocksDB names the MANIFEST instead of the table.
            Err(OpenError::Damaged { .. }) => {
                at_open += 1;
                continue;
            }
            Err(other) => panic!("byte {at}: {other:?}"),
        };
        // Each way to read has to find the damage by itself.
        assert_eq!(store.verify(|_| ControlFlow::Continue(())).is_ok(), scan_all(&store).is_ok(), "byte {at}");
        for read in [scan_all(&store), get_all(&store)] {
            match read {
                Ok(values) => assert!(values == expected, "byte {at}: entries are lost"),
                Err(error) => {
                    assert!(error.to_string().contains(name), "byte {at}: {error}");
                    at_read += 1;
                }
            }
        }
    }
    assert!(at_read > 160, "{at_read} flips found by a read, {at_open} by opening, of {}", whole.len());
}

#[test]
fn a_cut_or_missing_file_stops_the_start() {
    let (_dir, path) = store_with_one_file();
    let file = only_file(&path, "sst");
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    assert_damaged(&path, &file);
    fs::remove_file(&file).unwrap();
    assert_damaged(&path, &file);
    fs::write(&file, &whole).unwrap();
    let store = RocksStore::open(&path).unwrap();
    assert_eq!(scan_all(&store).unwrap().len(), ENTRIES as usize, "no start touched the rest");
    assert!(store.verify(|_| ControlFlow::Break(())).unwrap().is_break());
}

fn assert_damaged(path: &Path, file: &Path) {
    let error = RocksStore::open(path).err().unwrap();
    assert!(matches!(error, OpenError::Damaged { .. }), "{error:?}");
    let text = error.to_string();
    for part in [path.to_str().unwrap(), file.file_name().unwrap().to_str().unwrap(), "restore the data directory"] {
        assert!(text.contains(part), "{part} is not in: {text}");
    }
}

/// RocksDB alone would begin an empty store here.
#[test]
fn a_store_without_its_manifest_is_corrupt_and_not_new() {
    let (_dir, path) = store_with_one_file();
    fs::remove_file(path.join("CURRENT")).unwrap();
    let error = RocksStore::open(&path).err().unwrap();
    assert!(matches!(error, OpenError::Damaged { .. }), "{error:?}");
    assert!(error.to_string().contains("CURRENT"), "{error}");
    assert!(only_file(&path, "sst").exists());
}

const SECTOR_BYTES: usize = 512;

/// RocksDB's names of the store's families.
const FAMILIES: [&str; 4] = ["default", "state", "messages", "bodies"];

/// A closed store whose last MANIFEST record crosses a sector boundary.
struct Flushed {
    dir: TempDir,
    /// The MANIFEST.
    manifest: OsString,
    list: Vec<u8>,
    /// The offset of the last flush in the list.
    last: usize,
    flushes: u32,
}

impl Flushed {
    /// Flushes with RocksDB alone, without compactions. A compaction after the flush would have removed files that the torn list
    /// names.
    fn new() -> Flushed {
        let (dir, path) = store_with_one_file();
        let mut family = rocksdb::Options::default();
        family.set_disable_auto_compactions(true);
        let families = FAMILIES.map(|name| (name, family.clone()));
        let database = rocksdb::DB::open_cf_with_opts(&rocksdb::Options::default(), &path, families).unwrap();
        let state = database.cf_handle("state").unwrap();
        let mut unlogged = rocksdb::WriteOptions::default();
        unlogged.disable_wal(true);
        let manifest = OsString::from(fs::read_to_string(path.join("CURRENT")).unwrap().trim());
        let read = || fs::read(path.join(&manifest)).unwrap();
        for flushes in 1.. {
            let last = read().len();
            database.put_cf_opt(state, key(0), key(flushes), &unlogged).unwrap();
            database.flush_cf(state).unwrap();
            let list = read();
            if last > 4 * SECTOR_BYTES && last.next_multiple_of(SECTOR_BYTES) < list.len() {
                return Flushed { dir, manifest, list, last, flushes };
            }
        }
        unreachable!()
    }

    /// A copy of it with this list.
    fn with(&self, list: &[u8]) -> PathBuf {
        let (store, copy) = (self.dir.path().join("store"), self.dir.path().join("copy"));
        fs::remove_dir_all(&copy).ok();
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(store).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        fs::write(copy.join(&self.manifest), list).unwrap();
        copy
    }
}

#[test]
fn a_torn_manifest_is_truncated() {
    let flushed = Flushed::new();
    let mut torn = flushed.list.clone();
    torn[flushed.last.next_multiple_of(SECTOR_BYTES)..].fill(0);
    for (list, flushes) in [(&flushed.list, flushed.flushes), (&torn, flushed.flushes - 1)] {
        let copy = flushed.with(list);
        let store = RocksStore::open(&copy).unwrap();
        assert_eq!(store.get(Family::State, &key(0)).unwrap(), Some(key(flushes)));
        assert_eq!(scan_all(&store).unwrap().len(), ENTRIES as usize);
        drop(store);
        RocksStore::open(&copy).unwrap();
        assert!(!copy.join(&flushed.manifest).with_extension("torn").exists());
    }
}

#[test]
fn a_corrupt_manifest_is_not_truncated() {
    let flushed = Flushed::new();
    let Flushed { list, last, .. } = &flushed;
    let flipped = |at: usize| [&list[..at], &[list[at] ^ 0x10], &list[at + 1..]].concat();
    // RocksDB alone would read this one for ever.
    let other_kind = [&list[..last + 6], &[list[last + 6] ^ 4], &list[last + 7..]].concat();
    let lost_sector = [&list[..SECTOR_BYTES], &[0; SECTOR_BYTES], &list[2 * SECTOR_BYTES..]].concat();
    for damaged in [flipped(last + 20), flipped(SECTOR_BYTES), lost_sector, other_kind] {
        let copy = flushed.with(&damaged);
        assert_damaged(&copy, Path::new(&flushed.manifest));
        assert_eq!(fs::read(copy.join(&flushed.manifest)).unwrap(), damaged);
    }
}

#[test]
fn a_store_has_one_process_at_a_time_and_is_closed_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let store = RocksStore::open(&path).unwrap();
    assert!(matches!(RocksStore::open(&path), Err(OpenError::Locked { .. })));
    drop(store);
    RocksStore::open(&path).unwrap();
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn an_interrupted_creation_is_redone() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("store.new")).unwrap();
    fs::write(dir.path().join("store.new/CURRENT"), "garbage").unwrap();
    fs::create_dir(dir.path().join("store")).unwrap();
    RocksStore::open(&dir.path().join("store")).unwrap();
    assert!(!dir.path().join("store.new").exists());
}

#[test]
fn a_directory_that_cannot_be_created_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("no such parent/store");
    let error = RocksStore::open(&path).err().unwrap();
    let OpenError::Directory { dir: named, action, .. } = &error else { panic!("{error:?}") };
    assert_eq!((named.as_path(), *action), (dir.path().join("no such parent/store.new").as_path(), "create"));
}

#[test]
fn an_unknown_column_family_is_rejected() {
    let (_dir, path) = store_with_one_file();
    let mut database = rocksdb::DB::open_cf(&rocksdb::Options::default(), &path, FAMILIES).unwrap();
    database.create_cf("directory", &rocksdb::Options::default()).unwrap();
    drop(database);
    match RocksStore::open(&path) {
        Err(OpenError::Newer { family, .. }) => assert_eq!(family, "directory"),
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("it opened"),
    }
}
