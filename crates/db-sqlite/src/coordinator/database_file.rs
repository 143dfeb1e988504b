//! The coordinator's connection to an existing SQLite file. It makes every commit durable, and checks that the path
//! still refers to the open file.

use std::fs::Metadata;
use std::path::{Path, PathBuf};

use handfast_db::limits::LOCK_TIMEOUT;
use handfast_protocol::Resource;
use handfast_protocol::marker::RESOURCE_TABLE;
use rusqlite::{Connection, OpenFlags, OptionalExtension};
use uuid::Uuid;

use super::failure::Failure;
use super::network::check_local;
use super::tables::{SELECT_RESOURCE_ID, TABLE_EXISTS};
use crate::file_identity::FileIdentity;
use crate::limits::{CHECKPOINT_WAITS_FOR, WAL_PAGES_TARGET};
use crate::wal_files::share_with_group;
use crate::{own_sql, script};

#[derive(Debug)]
pub struct DatabaseFile {
    pub connection: Connection,
    path: PathBuf,
    identity: FileIdentity,
}

impl DatabaseFile {
    /// Opens the existing file at an absolute path (P15). It is opened for writing, or not at all.
    pub fn open(path: &Path) -> Result<DatabaseFile, Failure> {
        if !path.is_absolute() {
            return Err(Failure::PathNotAbsolute { path: path.to_owned() });
        }
        let identity = FileIdentity::of(&metadata(path)?);
        check_local(path)?;
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(LOCK_TIMEOUT)?;
        let file = DatabaseFile { connection, path: path.to_owned(), identity };
        // The file may have been replaced between the check and the open.
        file.check_in_place()?;
        // If SQLite may not write to a file, it opens it for reading, without an error.
        if file.connection.is_readonly(rusqlite::MAIN_DB)? {
            return Err(Failure::FileReadOnly { path: path.to_owned() });
        }
        Ok(file)
    }

    /// A registered resource's file, ready for work: its commits flush, and it is the database that was added (P3).
    pub fn open_resource(resource: &Resource) -> Result<DatabaseFile, Failure> {
        let file = DatabaseFile::open(Path::new(&resource.address))?;
        file.check_resource(resource)?;
        file.make_durable()?;
        share_with_group(&file.connection);
        Ok(file)
    }

    /// Makes every commit flush (P13), and reads the setting back. In WAL mode FULL flushes the WAL. If WAL is not possible,
    /// EXTRA also flushes the directory from which the rollback journal is deleted.
    pub fn make_durable(&self) -> Result<(), Failure> {
        let journal: String = self.connection.query_row(own_sql::JOURNAL, [], |row| row.get(0))?;
        let (set, level, wanted) = match journal.eq_ignore_ascii_case("wal") {
            true => (own_sql::FLUSHED_IN_WAL, 2, "FULL"),
            false => (own_sql::FLUSHED_ELSEWHERE, 3, "EXTRA"),
        };
        self.connection.execute_batch(set)?;
        self.connection.execute_batch(&script::THROUGH_CACHES.join("; "))?;
        let found: i64 = self.connection.query_row("PRAGMA synchronous", [], |row| row.get(0))?;
        match found == level {
            true => Ok(()),
            false => Err(Failure::Setting { name: "synchronous", wanted, found: found.to_string() }),
        }
    }

    /// Makes the checkpoint that applications leave out (P245). The WAL is reused only after a complete one, for which a
    /// busy database must hold up its writers.
    pub fn checkpoint(&self) -> Result<(), Failure> {
        let run = |mode: &str| -> rusqlite::Result<i64> {
            self.connection.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| row.get(1))
        };
        if run("PASSIVE")? > WAL_PAGES_TARGET {
            self.connection.busy_timeout(CHECKPOINT_WAITS_FOR)?;
            run("FULL")?;
            self.connection.busy_timeout(LOCK_TIMEOUT)?;
        }
        Ok(())
    }

    pub fn is_in_wal(&self) -> Result<bool, Failure> {
        let journal: String = self.connection.query_row("PRAGMA journal_mode", [], |row| row.get(0))?;
        Ok(journal.eq_ignore_ascii_case("wal"))
    }

    /// Checks that the path still names this file. Rows in a file that was replaced are not in the database.
    pub fn check_in_place(&self) -> Result<(), Failure> {
        match FileIdentity::of(&metadata(&self.path)?) == self.identity {
            true => Ok(()),
            false => Err(Failure::FileReplaced { path: self.path.clone() }),
        }
    }

    pub fn check_resource(&self, resource: &Resource) -> Result<(), Failure> {
        let found = self.resource_id()?;
        match found == Some(resource.id) {
            true => Ok(()),
            false => Err(Failure::WrongResource { found }),
        }
    }

    /// The id of the database; `None` if Handfast's tables are missing or empty.
    pub fn resource_id(&self) -> Result<Option<Uuid>, Failure> {
        let there: bool = self.connection.query_row(TABLE_EXISTS, [RESOURCE_TABLE], |row| row.get(0))?;
        if !there {
            return Ok(None);
        }
        let found: Option<String> = self.connection.query_row(SELECT_RESOURCE_ID, [], |row| row.get(0)).optional()?;
        Ok(found.and_then(|text| Uuid::try_parse(&text).ok()))
    }
}

fn metadata(path: &Path) -> Result<Metadata, Failure> {
    std::fs::metadata(path).map_err(|cause| Failure::File { path: path.to_owned(), cause })
}
