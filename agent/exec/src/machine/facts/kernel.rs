//! The kernel: modules, settings, build options, control groups, swap, routes.

use std::fs;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::path::Path;

use qb_model::preflight::survey::{Limit, MODULES, OPTIONS, Swap, USEFUL_OPTIONS};
use qb_model::settings::Subnet;

use super::read_text;

/// Bytes of a kernel's configuration: usually 300 KiB.
const CONFIG_BYTES: u64 = 4 << 20;
/// Limits that programs in pods run into.
const LIMITS: [&str; 4] =
    ["fs.inotify.max_user_instances", "fs.inotify.max_user_watches", "fs.nr_open", "kernel.pid_max"];
/// Flags of a route: it is in use; it refuses packets.
const ROUTE: (u32, u32) = (0x1, 0x200);

/// Version of the control groups, and the available controllers.
pub(super) fn groups(root: &Path) -> (Option<u8>, Option<Vec<String>>) {
    // Only version 2 has this file here. Hosts with both versions use the controllers of version 1.
    if let Some(text) = read_text(&root.join("sys/fs/cgroup/cgroup.controllers")) {
        return (Some(2), Some(text.split_whitespace().map(str::to_owned).collect()));
    }
    // `memory 4 361 1`: name, hierarchy, groups, enabled.
    let first = read_text(&root.join("proc/cgroups")).map(|text| {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let enabled = lines.filter(|line| line.split_whitespace().nth(3) == Some("1"));
        enabled.filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
    });
    (first.is_some().then_some(1), first)
}

/// Options that this kernel was built without; none if its configuration cannot be read.
pub(super) fn options_off(root: &Path) -> Option<Vec<String>> {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let text = read_gzip(&root.join("proc/config.gz"))
        .or_else(|| read_text(&root.join(format!("boot/config-{release}"))))?;
    let on = |option: &str| {
        let is = |line: &str| {
            let value = line.strip_prefix("CONFIG_").and_then(|line| line.strip_prefix(option));
            value.is_some_and(|value| matches!(value, "=y" | "=m"))
        };
        text.lines().any(is)
    };
    let all = OPTIONS.iter().chain(&USEFUL_OPTIONS);
    Some(all.filter(|option| !on(option)).map(|option| (*option).to_owned()).collect())
}

fn read_gzip(path: &Path) -> Option<String> {
    let mut text = String::new();
    let file = fs::File::open(path).ok()?;
    flate2::read::GzDecoder::new(file).take(CONFIG_BYTES).read_to_string(&mut text).ok()?;
    Some(text)
}

/// `/dev/sda2 partition 2097148 0 -2`: name, kind, size in KiB.
pub(super) fn swaps(root: &Path) -> Option<Vec<Swap>> {
    let text = read_text(&root.join("proc/swaps"))?;
    let swap = |line: &str| {
        let mut words = line.split_whitespace();
        let (path, kind, size) =
            (words.next()?.to_owned(), words.next()?, words.next()?.parse::<u64>().ok()?);
        Some(Swap { path, is_file: kind == "file", bytes: size.saturating_mul(1024) })
    };
    Some(text.lines().skip(1).filter_map(swap).collect())
}

pub(super) fn limits(root: &Path) -> Vec<Limit> {
    let value = |key: &str| {
        let text = read_text(&root.join("proc/sys").join(key.replace('.', "/")))?;
        Some(Limit { key: key.to_owned(), value: text.trim().parse().ok()? })
    };
    LIMITS.iter().filter_map(|key| value(key)).collect()
}

/// Networks that the host has routes to, and whether it has a default route:
/// `eth0 000200C0 00000000 0001 0 0 0 00FFFFFF ...`, addresses in this machine's byte order.
pub(super) fn routes(root: &Path) -> Option<(Vec<Subnet>, bool)> {
    let text = read_text(&root.join("proc/self/net/route"))?;
    let (mut networks, mut default) = (Vec::new(), false);
    for line in text.lines().skip(1) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let word = |at: usize| words.get(at).and_then(|word| u32::from_str_radix(word, 16).ok());
        let (Some(to), Some(flags), Some(mask)) = (word(1), word(3), word(7)) else { continue };
        if flags & ROUTE.0 == 0 || flags & ROUTE.1 != 0 {
            continue;
        }
        let (to, mask) = (u32::from_be_bytes(to.to_ne_bytes()), u32::from_be_bytes(mask.to_ne_bytes()));
        if mask == 0 {
            default = true;
        } else {
            networks.push(Subnet { address: Ipv4Addr::from_bits(to), bits: mask.leading_ones() as u8 });
        }
    }
    networks.sort_unstable();
    networks.dedup();
    Some((networks, default))
}

/// The value of a kernel setting such as `net.ipv4.ip_forward`; none if this kernel does not have it.
pub(crate) fn sysctl(root: &Path, key: &str) -> Option<String> {
    let text = fs::read_to_string(root.join("proc/sys").join(key.replace('.', "/"))).ok()?;
    Some(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Whether a module is in the kernel: loaded, or built in.
pub(crate) fn has_module(root: &Path, module: &str) -> bool {
    // Modules that are built in have no folder: their files show them.
    let present = match module {
        "br_netfilter" => root.join("proc/sys/net/bridge/bridge-nf-call-iptables").exists(),
        "nf_conntrack" => root.join("proc/sys/net/netfilter/nf_conntrack_max").exists(),
        "overlay" => fs::read_to_string(root.join("proc/filesystems")).is_ok_and(|kinds| {
            kinds.lines().any(|line| line.trim_start_matches("nodev").trim() == "overlay")
        }),
        // The kernel loads it when the first such link is made.
        "vxlan" => true,
        _ => false,
    };
    present || root.join("sys/module").join(module.replace('-', "_")).is_dir()
}

/// Modules that a cluster needs and that are neither in the kernel nor on the disk.
pub(super) fn missing_modules(root: &Path) -> Option<Vec<String>> {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let folders = ["lib/modules", "usr/lib/modules"].map(|folder| root.join(folder).join(&release));
    let lists: Vec<String> = folders
        .iter()
        .flat_map(|folder| ["modules.dep", "modules.builtin"].map(|list| folder.join(list)))
        .filter_map(|list| read_text(&list))
        .collect();
    let on_disk = |module: &str| {
        let file = |line: &str| {
            let name = line.split(':').next().unwrap_or_default().rsplit('/').next().unwrap_or_default();
            name.split(".ko").next().unwrap_or_default().replace('-', "_") == module
        };
        lists.iter().flat_map(|list| list.lines()).any(file)
    };
    let is_missing = |module: &str| {
        let loaded = has_module(root, module);
        // The kernel loads vxlan on first use: until then only the disk shows whether the module exists.
        let present =
            loaded && (module != "vxlan" || lists.is_empty() || root.join("sys/module/vxlan").exists());
        !present && !on_disk(module)
    };
    Some(MODULES.into_iter().filter(|module| is_missing(module)).map(str::to_owned).collect())
}
