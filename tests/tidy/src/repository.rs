//! The files of a checkout, read into memory.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

/// Directories whose contents are generated or must never be edited.
const SKIPPED: [&str; 7] = [".git", ".venv", "corpus", "dist", "node_modules", "target", "upgrades"];

/// Every file and directory by its path relative to the root. Directories and binary files have an empty text.
#[derive(Debug, Clone, Default)]
pub struct Repository {
    entries: BTreeMap<String, String>,
}

impl Repository {
    pub fn read(root: &Path) -> io::Result<Repository> {
        let mut repository = Repository::default();
        repository.read_directory(root, "")?;
        Ok(repository)
    }

    /// Builds a repository from paths and texts, to test a check.
    pub fn of(files: &[(&str, &str)]) -> Repository {
        Repository { entries: files.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())).collect() }
    }

    pub fn text(&self, path: &str) -> Option<&str> {
        self.entries.get(path).map(String::as_str)
    }

    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    fn read_directory(&mut self, directory: &Path, prefix: &str) -> io::Result<()> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = format!("{prefix}{name}");
            let is_frozen = prefix.split('/').any(|parent| SKIPPED.contains(&parent));
            let mut text = String::new();
            if entry.file_type()?.is_dir() {
                // The first level of a skipped directory is listed, because docs refer to it.
                if !is_frozen || prefix.starts_with("tests/") {
                    self.read_directory(&entry.path(), &format!("{path}/"))?;
                }
            } else if !is_frozen {
                text = String::from_utf8(fs::read(entry.path())?).unwrap_or_default();
            }
            self.entries.insert(path, text);
        }
        Ok(())
    }
}
