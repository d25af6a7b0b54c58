//! The memory limit of this process's control group, in both versions of cgroups(7).

use std::path::Path;

/// Version 1 shows "no limit" as the largest multiple of the page size.
const LARGEST_LIMIT: u64 = 1 << 62;

/// The lowest limit of this process's group and the groups above it, in bytes. `read` returns a file, or an empty text.
pub(super) fn memory_limit(read: impl Fn(&str) -> String) -> Option<u64> {
    let groups = read("/proc/self/cgroup");
    let mounts = read("/proc/self/mountinfo");

    let mut limits = Vec::new();
    for mount in mounts.lines().filter_map(Mount::parse) {
        let Some(group) = mount.group_in(&groups) else { continue };
        for below in group.ancestors() {
            let file = |name: &str| read(&format!("{}/{}/{name}", mount.directory, below.display()));
            let limit = if mount.is_unified {
                file("memory.max").trim().parse().unwrap_or_default()
            } else {
                // This one includes the groups that a container does not see.
                super::parse::number_after(&file("memory.stat"), "hierarchical_memory_limit ")
            };
            limits.push(limit);
        }
    }
    limits.into_iter().filter(|limit| (1..LARGEST_LIMIT).contains(limit)).min()
}

/// A mounted hierarchy of groups that may limit memory.
struct Mount<'a> {
    /// The group that `directory` shows.
    root: &'a str,
    directory: &'a str,
    /// Whether it has version 2.
    is_unified: bool,
}

impl<'a> Mount<'a> {
    /// Parses a line of proc_pid_mountinfo(5).
    fn parse(line: &'a str) -> Option<Self> {
        let (place, file_system) = line.split_once(" - ")?;
        let [_, _, _, root, directory, ..] = place.split(' ').collect::<Vec<_>>()[..] else { return None };
        let is_unified = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => true,
            ["cgroup", _, options] if has_memory(options) => false,
            _ => return None,
        };
        Some(Self { root, directory, is_unified })
    }

    /// The path of this process's group below the directory. `groups` is `/proc/self/cgroup`.
    fn group_in<'g>(&self, groups: &'g str) -> Option<&'g Path> {
        for line in groups.lines() {
            let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
            let is_this_hierarchy = if self.is_unified { controllers.is_empty() } else { has_memory(controllers) };
            if is_this_hierarchy {
                return Path::new(path).strip_prefix(self.root).ok();
            }
        }
        None
    }
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIFIED: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const HYBRID: &str = "37 36 0:33 / /cpu rw - cgroup cgroup rw,cpu\n\
        40 36 0:36 / /cg rw - cgroup cgroup rw,memory\n\
        46 36 0:42 / /unified rw - cgroup2 cgroup2 rw\n";
    const OWN_GROUP_MOUNTED: &str = "40 36 0:36 /docker/1f /cg ro master:9 - cgroup cgroup rw,memory\n";

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let stat = "cache 7\nhierarchical_memory_limit 300\nhierarchical_memsw_limit 100\n";
        let unlimited = "hierarchical_memory_limit 9223372036854771712\n";
        let nested = [("/cg/a/b/memory.max", "500\n"), ("/cg/a/memory.max", "400\n"), ("/cg/c/memory.max", "9\n")];

        for (groups, mounts, files, expected) in [
            ("0::/a/b\n", UNIFIED, &nested[..], Some(400)),
            ("0::/a/b\n", UNIFIED, &[("/cg/a/b/memory.max", "500\n"), ("/cg/a/memory.max", "max\n")], Some(500)),
            ("0::/a\n", UNIFIED, &[("/cg/a/memory.max", "max\n")], None),
            // A container with its own namespace of groups.
            ("0::/\n", UNIFIED, &[("/cg/memory.max", "200\n")], Some(200)),
            ("5:cpu:/c\n4:memory:/a\n0::/\n", HYBRID, &[("/cg/a/memory.stat", stat)], Some(300)),
            ("4:memory:/a\n0::/\n", HYBRID, &[("/cg/a/memory.stat", unlimited)], None),
            ("4:memory:/docker/1f\n", OWN_GROUP_MOUNTED, &[("/cg/memory.stat", stat)], Some(300)),
            ("4:memory:/docker/1f0\n", OWN_GROUP_MOUNTED, &[("/cg/memory.stat", stat)], None),
            ("", "", &[], None),
        ] {
            let process = [("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
            let read = |path: &str| {
                let file = process.iter().chain(files).find(|(name, _)| Path::new(name) == Path::new(path));
                file.map_or_default(|(_, text)| (*text).to_owned())
            };
            assert_eq!(memory_limit(read), expected, "{groups} {files:?}");
        }
    }
}
