//! The memory of the process and its limit, as Linux reports them.

use std::fs::read_to_string;
use std::path::Path;

pub fn resident() -> Option<u64> {
    size_in(&read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// The host's memory, or the lowest limit of the process's control groups. Beyond it, the kernel ends the process.
pub fn limit() -> Option<u64> {
    let host = read_to_string("/proc/meminfo").ok().and_then(|text| size_in(&text, "MemTotal:"));
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    host.into_iter().chain(group_limit(Path::new("/sys/fs/cgroup"), &groups)).min()
}

/// `groups` has a line `ID:CONTROLLERS:PATH` for each hierarchy. Version 2 names no controllers.
fn group_limit(root: &Path, groups: &str) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let limits = Path::new(path.trim_start_matches('/')).ancestors().map(|group| root.join(group).join(file));
        limits.filter_map(|file| read_to_string(file).ok()?.trim().parse::<u64>().ok()).min()
    };
    groups.lines().filter_map(of_line).min()
}

fn size_in(text: &str, field: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let root = tempfile::tempdir().unwrap();
        let service = root.path().join("system.slice/handfast.service");
        std::fs::create_dir_all(&service).unwrap();
        std::fs::write(service.join("memory.max"), "max\n").unwrap();
        let groups = "1:cpu:/\n0::/system.slice/handfast.service\n";
        assert_eq!(group_limit(root.path(), groups), None);
        std::fs::write(root.path().join("system.slice/memory.max"), "2048\n").unwrap();
        assert_eq!(group_limit(root.path(), groups), Some(2048));
        std::fs::write(service.join("memory.max"), "1024\n").unwrap();
        assert_eq!(group_limit(root.path(), groups), Some(1024));
    }
}
