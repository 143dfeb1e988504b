//! Reads the option files of the standard MariaDB and MySQL clients: `/etc/my.cnf`, `~/.my.cnf` and the files that they
//! include.

use std::fs;
use std::path::{Path, PathBuf};

use handfast_db::Secrets;

/// In the home directory.
pub const OWN_FILE: &str = ".my.cnf";

const SYSTEM_FILES: [&str; 2] = ["/etc/my.cnf", "/etc/mysql/my.cnf"];

/// Files that one reading opens. Files may include each other in a circle.
const FILES_MAX: usize = 100;

/// An option in a section. The name is normalized: `_` becomes `-`, and the prefix `loose-` is removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub section: String,
    pub name: String,
    /// `None` for an option without a value.
    pub value: Option<String>,
}

/// Returns the entries of all option files in the order that the standard clients read them; later entries override
/// earlier ones. Like those clients, it skips unreadable files.
pub fn read_all(secrets: &Secrets) -> Vec<(PathBuf, Entry)> {
    let of_server = secrets.path_in("MYSQL_HOME").map(|home| home.join("my.cnf"));
    let own = secrets.home().map(|home| home.join(OWN_FILE));
    let mut entries = Vec::new();
    for path in SYSTEM_FILES.iter().map(PathBuf::from).chain(of_server).chain(own) {
        let mut files_left = FILES_MAX;
        read(&path, &mut entries, &mut files_left);
    }
    entries
}

fn read(path: &Path, entries: &mut Vec<(PathBuf, Entry)>, files_left: &mut usize) {
    if *files_left == 0 || !path.is_file() {
        return;
    }
    *files_left -= 1;
    let bytes = fs::read(path).unwrap_or_default();
    let mut section = String::new();
    for line in String::from_utf8_lossy(&bytes).lines().map(str::trim) {
        if let Some(directory) = line.strip_prefix("!includedir") {
            let files = fs::read_dir(directory.trim()).into_iter().flatten().flatten().map(|entry| entry.path());
            let mut files: Vec<_> = files.filter(|file| file.extension().is_some_and(|end| end == "cnf")).collect();
            files.sort();
            files.iter().for_each(|file| read(file, entries, files_left));
        } else if let Some(file) = line.strip_prefix("!include") {
            read(Path::new(file.trim()), entries, files_left);
        } else {
            entries.extend(entry(line, &mut section).map(|entry| (path.to_owned(), entry)));
        }
    }
}

/// The entries of one text, without its includes.
pub fn parse(text: &str) -> Vec<Entry> {
    let mut section = String::new();
    text.lines().filter_map(|line| entry(line.trim(), &mut section)).collect()
}

/// A header changes `section`.
fn entry(line: &str, section: &mut String) -> Option<Entry> {
    let line = line.trim_start_matches('\u{feff}');
    if line.is_empty() || line.starts_with(['#', ';', '!']) {
        return None;
    }
    if let Some(header) = line.strip_prefix('[') {
        *section = header.split(']').next().unwrap_or_default().trim().to_owned();
        return None;
    }
    let (name, rest) = line.split_at(line.find(['=', '#']).unwrap_or(line.len()));
    let name = name.trim().to_ascii_lowercase().replace('_', "-");
    let name = name.strip_prefix("loose-").unwrap_or(&name).to_owned();
    Some(Entry { section: section.clone(), name, value: rest.strip_prefix('=').map(|value| unquoted(value.trim())) })
}

/// The last value of a name in a section.
pub fn value_of<'a>(entries: impl IntoIterator<Item = &'a Entry>, section: &str, name: &str) -> Option<&'a str> {
    let named = entries.into_iter().filter(|entry| entry.section.eq_ignore_ascii_case(section) && entry.name == name);
    named.filter_map(|entry| entry.value.as_deref()).last()
}

/// Parses a value as the standard clients do: quotes are optional, `\s` is a space, and a comment may follow.
fn unquoted(value: &str) -> String {
    let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''));
    let mut text = String::new();
    let mut characters = value.chars().skip(usize::from(quote.is_some()));
    while let Some(character) = characters.next() {
        match character {
            _ if Some(character) == quote => break,
            '#' if quote.is_none() => break,
            '\\' => match characters.next() {
                Some('s') => text.push(' '),
                Some('t') => text.push('\t'),
                Some('n') => text.push('\n'),
                Some(escaped @ ('\\' | '"' | '\'')) => text.push(escaped),
                Some(other) => text.extend(['\\', other]),
                None => text.push('\\'),
            },
            character => text.push(character),
        }
    }
    if quote.is_none() { text.trim_end().to_owned() } else { text }
}
