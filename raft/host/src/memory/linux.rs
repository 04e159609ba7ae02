//! Memory figures from `/proc` and from control groups.
//!
//! A control group (a container, a systemd unit) may allow a process less memory than the machine
//! has; the lowest limit counts.

use std::fs;
use std::path::{Path, PathBuf};

/// Control groups without a limit report a number near this one.
const NO_LIMIT: u64 = 1 << 60;

/// Reads the kernel's memory figures.
#[derive(Clone, Debug)]
pub struct Memory {
    proc: PathBuf,
    /// The control group of this process and its ancestors.
    groups: Vec<Group>,
}

#[derive(Clone, Debug)]
struct Group {
    dir: PathBuf,
    names: &'static Names,
}

/// File names of a version of control groups, and the entries of `memory.stat` for reclaimable page
/// cache.
#[derive(Debug)]
struct Names {
    limit: &'static str,
    used: &'static str,
    cached: [&'static str; 2],
}

const V1: Names = Names {
    limit: "memory.limit_in_bytes",
    used: "memory.usage_in_bytes",
    cached: ["total_inactive_file", "total_active_file"],
};
const V2: Names = Names {
    limit: "memory.max",
    used: "memory.current",
    cached: ["inactive_file", "active_file"],
};

impl Memory {
    /// The machine on which this process runs.
    pub fn of_this_machine() -> Memory {
        Memory::below(Path::new("/"))
    }

    fn below(root: &Path) -> Memory {
        let proc = root.join("proc");
        let mounted = root.join("sys/fs/cgroup");
        let memberships = fs::read_to_string(proc.join("self/cgroup")).unwrap_or_default();
        let mut groups = vec![];
        for line in memberships.lines() {
            // hierarchy:controllers:path
            let mut parts = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else {
                continue;
            };
            let (mount, names) = match controllers {
                "" => (mounted.clone(), &V2),
                _ if controllers.split(',').any(|name| name == "memory") => {
                    (mounted.join("memory"), &V1)
                }
                _ => continue,
            };
            // A container sees its own group as the root of the mount, whatever the path says.
            // Directories that do not exist are ignored.
            let own = mount.join(path.trim_start_matches('/'));
            let above = own.ancestors().take_while(|dir| dir.starts_with(&mount));
            groups.extend(above.map(|dir| Group {
                dir: dir.to_owned(),
                names,
            }));
        }
        Memory { proc, groups }
    }

    /// The memory limit that applies to this process and to those that share it.
    pub fn total_bytes(&self) -> Option<u64> {
        let machine = self.meminfo("MemTotal:");
        let groups = self.groups.iter().filter_map(Group::limit);
        machine.into_iter().chain(groups).min()
    }

    /// Bytes that can still be allocated before the kernel kills a process.
    pub fn available_bytes(&self) -> Option<u64> {
        let machine = self.meminfo("MemAvailable:");
        let groups = self.groups.iter().filter_map(Group::available);
        machine.into_iter().chain(groups).min()
    }

    /// Resident memory of this process.
    pub fn resident_bytes(&self) -> Option<u64> {
        let text = fs::read_to_string(self.proc.join("self/status")).ok()?;
        Some(number_after(&text, "VmRSS:")? << 10)
    }

    fn meminfo(&self, name: &str) -> Option<u64> {
        let text = fs::read_to_string(self.proc.join("meminfo")).ok()?;
        Some(number_after(&text, name)? << 10)
    }
}

impl Group {
    fn limit(&self) -> Option<u64> {
        // "max" means no limit.
        let limit = self.read(self.names.limit)?.trim().parse().ok()?;
        (limit < NO_LIMIT).then_some(limit)
    }

    fn available(&self) -> Option<u64> {
        let limit = self.limit()?;
        let used: u64 = self.read(self.names.used)?.trim().parse().ok()?;
        let stat = self.read("memory.stat")?;
        let cached = self.names.cached.iter();
        let cached: u64 = cached.filter_map(|name| number_after(&stat, name)).sum();
        Some(limit.saturating_sub(used.saturating_sub(cached)))
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.dir.join(name)).ok()
    }
}

/// The number in the line that begins with `word`.
fn number_after(text: &str, word: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_ascii_whitespace);
    let mut line = lines.find_map(|mut line| (line.next() == Some(word)).then_some(line))?;
    line.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine with 8 GiB and these files.
    fn machine(files: &[(&str, &str)]) -> (tempfile::TempDir, Memory) {
        let dir = tempfile::tempdir().unwrap();
        let meminfo = "MemTotal:  8388608 kB\nMemFree: 1 kB\nMemAvailable:  4194304 kB\n";
        for (name, text) in [("proc/meminfo", meminfo)].iter().chain(files) {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let memory = Memory::below(dir.path());
        (dir, memory)
    }

    #[test]
    fn without_control_groups_the_machine_counts() {
        let (_dir, memory) = machine(&[]);
        assert_eq!(memory.total_bytes(), Some(8 << 30));
        assert_eq!(memory.available_bytes(), Some(4 << 30));
    }

    #[test]
    fn the_least_limit_above_the_process_counts() {
        let (_dir, memory) = machine(&[
            ("proc/self/cgroup", "0::/a/b\n"),
            ("sys/fs/cgroup/a/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/a/memory.current", "805306368\n"),
            (
                "sys/fs/cgroup/a/memory.stat",
                "anon 1\ninactive_file 268435456\nactive_file 0\n",
            ),
            ("sys/fs/cgroup/a/b/memory.max", "max\n"),
        ]);
        assert_eq!(memory.total_bytes(), Some(1 << 30));
        assert_eq!(memory.available_bytes(), Some(512 << 20));
    }

    #[test]
    fn a_container_of_the_first_version_finds_its_limit_at_the_root() {
        let (_dir, memory) = machine(&[
            (
                "proc/self/cgroup",
                "5:cpu:/docker/x\n4:hugetlb,memory:/docker/x\n",
            ),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "2147483648\n"),
        ]);
        assert_eq!(memory.total_bytes(), Some(2 << 30));
        let (_dir, memory) = machine(&[
            ("proc/self/cgroup", "4:memory:/\n"),
            (
                "sys/fs/cgroup/memory/memory.limit_in_bytes",
                "9223372036854771712\n",
            ),
        ]);
        assert_eq!(memory.total_bytes(), Some(8 << 30), "no limit");
    }
}
