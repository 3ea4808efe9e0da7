//! How loaded this machine is.

use std::path::Path;

use super::read_text;

/// How loaded a host is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// Load average over one minute, in thousandths.
    pub load_milli: u32,
    /// Used memory in bytes.
    pub memory_used_bytes: u64,
    /// Seconds since the host was booted.
    pub uptime_s: u64,
}

/// The load of this machine now. What cannot be read is 0.
pub fn load() -> Load {
    let read = |path: &str| read_text(Path::new(path)).unwrap_or_default();
    Load {
        load_milli: parse_load(&read("/proc/loadavg")),
        memory_used_bytes: used_memory(&read("/proc/meminfo")),
        uptime_s: parse_uptime(&read("/proc/uptime")),
    }
}

fn parse_load(text: &str) -> u32 {
    let first = text.split_whitespace().next().and_then(|t| t.parse::<f64>().ok());
    // Floats out of range become the nearest number, and NaN becomes 0.
    (first.unwrap_or(0.0) * 1_000.0).round() as u32
}

/// `350735.47 234388.90`: seconds since the boot, and idle.
fn parse_uptime(text: &str) -> u64 {
    let whole = text.split(['.', ' ']).next();
    whole.and_then(|seconds| seconds.parse().ok()).unwrap_or(0)
}

/// One field of `/proc/meminfo` in bytes: `MemTotal:  16384256 kB`.
pub(super) fn memory(meminfo: &str, field: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(field))?;
    let kib = line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?;
    Some(kib.saturating_mul(1024))
}

fn used_memory(meminfo: &str) -> u64 {
    match (memory(meminfo, "MemTotal:"), memory(meminfo, "MemAvailable:")) {
        (Some(total), Some(available)) => total.saturating_sub(available),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_systems_files_are_read() {
        assert_eq!(parse_load("0.52 0.58 0.59 1/467 12345\n"), 520);
        assert_eq!(parse_load(""), 0);
        assert_eq!(memory("MemTotal:       16384256 kB\nMemFree: 1 kB\n", "MemTotal:"), Some(16_777_478_144));
        assert_eq!(memory("nothing", "MemTotal:"), None);
        assert_eq!(used_memory("MemTotal:  10 kB\nMemFree: 1 kB\nMemAvailable:  4 kB\n"), 6 * 1024);
        assert_eq!(used_memory("nonsense"), 0);
        assert_eq!(parse_uptime("350735.47 234388.90\n"), 350_735);
        assert_eq!([parse_uptime(""), parse_uptime("-3 x"), parse_uptime("7")], [0, 0, 7]);
        assert_eq!([parse_load("-1 x"), parse_load("NaN"), parse_load("1e99")], [0, 0, u32::MAX]);
    }
}
