//! Upgrade fixtures: a server's log and store, saved so that later versions can prove they read them (A19).

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use handfast_store::{Family, Store, StoreError, WriteBatch};
use handfast_wal::disk::{Disk, DiskError, DiskFile, SimulatedDisk};

use crate::server::FlushedStore;

/// The logs and stores of all servers, by the servers' names.
pub type UpgradeFixture = BTreeMap<String, ServerFixture>;

/// The log and the store of one server.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServerFixture {
    /// The files of its log, by their names.
    pub files: BTreeMap<String, Vec<u8>>,
    pub rows: Vec<(Family, Bytes, Bytes)>,
}

impl ServerFixture {
    pub(crate) fn of(disk: &SimulatedDisk, store: &FlushedStore) -> Result<ServerFixture, DiskError> {
        let mut fixture = ServerFixture::default();
        for name in disk.list()? {
            let file = disk.open(&name)?;
            let mut content = vec![0; file.length()? as usize];
            file.read_at(0, &mut content)?;
            fixture.files.insert(name, content);
        }
        for family in Family::ALL {
            let rows = &mut fixture.rows;
            let mut keep = |key: &[u8], value: &[u8]| {
                rows.push((family, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                ControlFlow::Continue(())
            };
            store.scan(family, &[], &[], &mut keep).expect("a store in memory can be read");
        }
        Ok(fixture)
    }

    pub(crate) fn disk(&self) -> Result<SimulatedDisk, DiskError> {
        let disk = SimulatedDisk::new();
        for (name, content) in &self.files {
            let file = disk.create(name)?;
            file.write_at(0, content)?;
            file.sync_data()?;
        }
        disk.sync_directory()?;
        Ok(disk)
    }

    pub(crate) fn store(&self) -> Result<FlushedStore, StoreError> {
        let (mut store, mut batch) = (FlushedStore::default(), WriteBatch::default());
        for (family, key, value) in &self.rows {
            batch.put(*family, key.clone(), value.clone());
        }
        store.write(batch)?;
        store.flush()?;
        Ok(store)
    }
}
