//! The working directory of a demo run: temporary, or kept at a path that the user chose.

use std::path::{Path, PathBuf};

use anyhow::Context;
use tempfile::TempDir;

pub enum RunDirectory {
    Temporary(TempDir),
    Kept(PathBuf),
}

impl RunDirectory {
    pub fn new(keep: Option<&Path>) -> anyhow::Result<RunDirectory> {
        let Some(path) = keep else {
            let made = tempfile::Builder::new().prefix("handfast-demo-").tempdir();
            return Ok(RunDirectory::Temporary(made.context("cannot create a temporary directory; set TMPDIR")?));
        };
        std::fs::create_dir(path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(RunDirectory::Kept(path.canonicalize()?))
    }

    pub fn path(&self) -> &Path {
        match self {
            RunDirectory::Temporary(directory) => directory.path(),
            RunDirectory::Kept(path) => path,
        }
    }

    pub fn keep(self) -> PathBuf {
        match self {
            RunDirectory::Temporary(directory) => directory.keep(),
            RunDirectory::Kept(path) => path,
        }
    }
}
