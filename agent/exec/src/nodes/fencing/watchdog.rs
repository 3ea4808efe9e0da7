//! The machine's watchdog. Once opened, it resets the machine unless it is fed, even if this process has ended.

use std::ffi::c_int;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use super::rules::WATCHDOG_S;

/// `WDIOF_MAGICCLOSE`. A driver without it stops the timer when this process crashes.
const MAGIC_CLOSE: u32 = 0x100;

/// An armed watchdog. Dropping it leaves it armed.
pub(super) struct Watchdog(File);

fn device() -> PathBuf {
    std::env::var_os("QB_WATCHDOG").map_or_else(|| "/dev/watchdog0".into(), PathBuf::from)
}

/// An attribute of the device in sysfs; none if the kernel does not show it.
fn attribute(name: &str) -> Option<String> {
    let class =
        std::env::var_os("QB_WATCHDOG_CLASS").map_or_else(|| "/sys/class/watchdog".into(), PathBuf::from);
    Some(fs::read_to_string(class.join(device().file_name()?).join(name)).ok()?.trim().to_owned())
}

/// Checks what can be known without arming it.
///
/// # Errors
/// It is missing, or might never be disarmed again.
pub(super) fn check() -> Result<()> {
    let path = device();
    let name = path.display();
    ensure!(
        path.exists(),
        "there is no {name}; enable the watchdog in the firmware, or load the module softdog"
    );
    ensure!(
        attribute("nowayout").as_deref() == Some("0"),
        "the kernel does not say that {name} can be disarmed; load its driver with nowayout=0"
    );
    Ok(())
}

impl Watchdog {
    /// Opens the device, which also feeds it.
    ///
    /// # Errors
    /// It is missing, busy or unfit. This call has then not armed it.
    pub(super) fn arm() -> Result<Self> {
        check()?;
        let path = device();
        let file = File::options().append(true).open(&path).with_context(|| {
            format!(
                "cannot open {}, which RuntimeWatchdogSec of systemd or another program may hold",
                path.display()
            )
        })?;
        let armed = Self(file);
        if let Err(error) = armed.configure() {
            armed.disarm()?;
            return Err(error.context(format!("{} is unfit for fencing", path.display())));
        }
        armed.feed()?;
        Ok(armed)
    }

    fn configure(&self) -> Result<()> {
        let shown = || {
            let options = u32::from_str_radix(attribute("options")?.trim_start_matches("0x"), 16).ok()?;
            (attribute("timeout")?.parse() == Ok(WATCHDOG_S)).then_some((options, WATCHDOG_S))
        };
        let (options, timeout) = shown().map_or_else(|| self.set_timeout(), Ok)?;
        ensure!(options & MAGIC_CLOSE != 0, "it stops when the program that feeds it crashes");
        ensure!(timeout == WATCHDOG_S, "its timeout is {timeout} s instead of {WATCHDOG_S} s");
        Ok(())
    }

    /// Returns the driver's options, and the timeout in seconds that it has chosen.
    #[allow(unsafe_code, reason = "the timeout can be set only by ioctl")]
    fn set_timeout(&self) -> io::Result<(u32, u64)> {
        /// `struct watchdog_info`: options, firmware version, and a name of 32 bytes.
        type Info = [u32; 10];
        const GET_SUPPORT: Opcode = opcode::read::<Info>(b'W', 0);
        const SET_TIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);
        let (mut info, mut seconds) = (Info::default(), WATCHDOG_S as c_int);
        // SAFETY: numbers and types are those of linux/watchdog.h, and every bit pattern is valid for both types.
        unsafe {
            ioctl(&self.0, Updater::<GET_SUPPORT, Info>::new(&mut info))?;
            ioctl(&self.0, Updater::<SET_TIMEOUT, c_int>::new(&mut seconds))?;
        }
        Ok((info[0], seconds.unsigned_abs().into()))
    }

    pub(super) fn feed(&self) -> io::Result<()> {
        (&self.0).write_all(b".")
    }

    pub(super) fn disarm(mut self) -> io::Result<()> {
        self.0.write_all(b"V")
    }
}
