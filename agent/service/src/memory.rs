//! Gives memory back to the system when the process has come to rest.
//!
//! A start, an attach or a burst of intents runs code that is not needed again for weeks, and leaves free space in the heap.
//! Both would count as this process's for as long as it runs. The heap's free pages become free. The program's pages are only
//! unmapped: they stay in the page cache, where the kernel drops them first, and one that is needed again comes back by a fault.

use std::time::Duration;
use std::{io, thread};

/// Pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(15);
/// A process that used more ticks of 10 ms between two checks is busy: a tenth of a core.
const BUSY_TICKS: u64 = 150;
/// Growth in bytes after which memory is given back again. Less is not worth the faults that follow.
const GROWTH: u64 = 2 << 20;

/// What the process has used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Usage {
    /// Processor time since its start, in ticks of 10 ms.
    ticks: u64,
    /// Resident memory in bytes.
    resident: u64,
}

impl Usage {
    /// Parses `/proc/self/stat`, which counts memory in pages of `page` bytes.
    fn parse(stat: &str, page: u64) -> Option<Self> {
        // The program's name may hold anything, and ends with the last parenthesis.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |at: usize| fields.get(at)?.parse::<u64>().ok();
        Some(Self { ticks: field(11)? + field(12)?, resident: field(21)? * page })
    }

    fn read() -> io::Result<Self> {
        let stat = std::fs::read_to_string("/proc/self/stat")?;
        Self::parse(&stat, system::page_size() as u64)
            .ok_or_else(|| io::Error::other(format!("/proc/self/stat has an unknown form: {stat}")))
    }
}

/// What the last check found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The process has just started, or is busy.
    Working,
    /// Memory is given back now. What the process needs at rest is resident again at the next check.
    Releasing,
    /// It needs so many bytes at rest.
    Resting(u64),
}

impl Phase {
    /// The phase after a period in which the process used `ticks`, and at whose end `resident` bytes are in memory.
    fn next(self, ticks: u64, resident: u64) -> Self {
        match self {
            _ if ticks > BUSY_TICKS => Self::Working,
            Self::Working => Self::Releasing,
            Self::Releasing => Self::Resting(resident),
            Self::Resting(needed) if resident > needed + GROWTH => Self::Releasing,
            Self::Resting(_) => self,
        }
    }
}

/// Starts a thread that gives memory back whenever the process comes to rest. If that fails it is logged, and the process keeps
/// its memory.
pub fn release_memory_at_rest() {
    let warn = |error: io::Error| tracing::warn!("cannot give unused memory back to the system: {error}");
    let started = thread::Builder::new().name("qb-memory".into()).spawn(move || watch().map_err(warn));
    if let Err(error) = started {
        warn(error);
    }
}

/// Returns only with an error.
fn watch() -> io::Result<()> {
    let (mut phase, mut before) = (Phase::Working, Usage::read()?);
    loop {
        thread::sleep(CHECK_EVERY);
        let now = Usage::read()?;
        phase = phase.next(now.ticks.saturating_sub(before.ticks), now.resident);
        if phase == Phase::Releasing {
            system::trim_heap();
            system::unmap_program()?;
        }
        before = now;
    }
}

#[allow(unsafe_code, reason = "only the C library knows the heap and where the program is loaded")]
mod system {
    use std::ffi::{c_int, c_void};
    use std::io;
    use std::ops::Range;

    /// Bytes of a page.
    pub(super) fn page_size() -> usize {
        // SAFETY: the call only reads a constant of the process.
        unsafe { libc::getauxval(libc::AT_PAGESZ) as usize }
    }

    /// Frees the pages of the heap that hold nothing. Other C libraries than glibc do that by themselves.
    pub(super) fn trim_heap() {
        // SAFETY: any thread may call it at any time, and it leaves allocated memory alone.
        #[cfg(target_env = "gnu")]
        unsafe {
            libc::malloc_trim(0);
        }
    }

    /// The addresses of the program's code and constants. What the loader or the program writes to is in other segments.
    fn read_only_segments() -> Vec<Range<usize>> {
        unsafe extern "C" fn first(object: *mut libc::dl_phdr_info, _: usize, found: *mut c_void) -> c_int {
            // SAFETY: the loader passes a valid description with so many headers, and `found` is the vector below.
            let (base, headers, found) = unsafe {
                let headers = std::slice::from_raw_parts((*object).dlpi_phdr, (*object).dlpi_phnum.into());
                ((*object).dlpi_addr, headers, &mut *found.cast::<Vec<Range<usize>>>())
            };
            for header in headers.iter().filter(|h| h.p_type == libc::PT_LOAD && h.p_flags & libc::PF_W == 0)
            {
                let start = base.wrapping_add(header.p_vaddr) as usize;
                found.push(start..start + header.p_filesz as usize);
            }
            // The first object is the program. Libraries follow, whose pages other processes share.
            1
        }
        let mut found: Vec<Range<usize>> = Vec::new();
        // SAFETY: the callback uses the vector only during this call.
        unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut found).cast()) };
        found
    }

    /// Unmaps the whole pages of the program's code and constants.
    pub(super) fn unmap_program() -> io::Result<()> {
        let page = page_size();
        for segment in read_only_segments() {
            let (start, end) = (segment.start.next_multiple_of(page), segment.end / page * page);
            // SAFETY: these pages were never written, so the next access reads the same bytes from the program's file. The
            // kernel keeps that file, even if an upgrade deletes or replaces it.
            if start < end
                && unsafe { libc::madvise(start as *mut c_void, end - start, libc::MADV_DONTNEED) } != 0
            {
                return Err(io::Error::last_os_error());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::os::unix::fs::FileExt as _;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn memory_is_given_back_once_after_work_and_again_after_growth() {
        const MIB: u64 = 1 << 20;
        let mut phase = Phase::Working;
        // Ticks, resident MiB, and the phase that follows.
        for (ticks, resident, expected) in [
            (900, 40, Phase::Working),
            (3, 40, Phase::Releasing),
            (3, 12, Phase::Resting(12 * MIB)),
            (3, 13, Phase::Resting(12 * MIB)),
            (3, 14, Phase::Resting(12 * MIB)),
            (3, 15, Phase::Releasing),
            // Work that begins at once is not taken for what the process needs at rest.
            (900, 50, Phase::Working),
            (3, 50, Phase::Releasing),
        ] {
            phase = phase.next(ticks, resident * MIB);
            assert_eq!(phase, expected, "{ticks} ticks, {resident} MiB");
        }
    }

    #[test]
    fn usage_is_read_whatever_the_program_is_called() {
        let stat =
            "7 (a) b) S 1 7 7 0 -1 4194560 90 0 0 0 30 12 5 5 20 0 3 0 100 9000000 250 18446744073709551615";
        assert_eq!(Usage::parse(stat, 4_096), Some(Usage { ticks: 42, resident: 1_024_000 }));
        assert_eq!(Usage::parse("7 (a) S 1", 4_096), None);
        assert!(Usage::read().is_ok_and(|usage| usage.resident > 0));
    }

    #[test]
    fn constants_are_unmapped_and_come_back_and_variables_stay() {
        static CONSTANT: [u8; 8 << 20] = [7; 8 << 20];
        static VARIABLE: AtomicU64 = AtomicU64::new(1);
        // The loader writes this address, and then makes it read-only.
        static RELOCATED: &[u8; 8 << 20] = &CONSTANT;
        let middle = || &black_box(*black_box(&RELOCATED))[4 << 20];
        let is_mapped = || {
            let (mut entry, page) = ([0; 8], std::ptr::from_ref(middle()).addr() / system::page_size());
            let map = std::fs::File::open("/proc/self/pagemap").expect("a process may read its own pages");
            map.read_exact_at(&mut entry, page as u64 * 8).expect("each page has an entry");
            u64::from_ne_bytes(entry) >> 63 == 1
        };
        VARIABLE.store(2, Ordering::Relaxed);
        assert_eq!((*middle(), is_mapped()), (7, true));
        system::trim_heap();
        system::unmap_program().expect("the pages are the program's own");
        assert!(!is_mapped());
        assert_eq!((*middle(), VARIABLE.load(Ordering::Relaxed)), (7, 2));
    }
}
