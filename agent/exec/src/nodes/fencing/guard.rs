//! Keeps a node's promise: the watchdog is fed only while the lease is valid or the protected pods are stopped.

use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};

use super::rules::{Lease, Promise};
use super::watchdog::Watchdog;
use super::{RUNTIME, log_change, pods, uptime};

/// The lease and the watchdog. Whoever blocks while holding its lock lets the machine be reset.
pub(super) struct Guard {
    pub(super) lease: Lease,
    watchdog: Option<Watchdog>,
    /// When this process last fed the watchdog.
    fed: Option<Instant>,
    logged: String,
}

/// Holds the end of the lease, so that a crash of the service stops no pod.
fn lease_file() -> PathBuf {
    Path::new("/").join(RUNTIME).join("lease")
}

impl Guard {
    pub(super) fn new(promise: Promise) -> Self {
        let stored = fs::read_to_string(lease_file()).ok().filter(|_| !promise.pods.is_empty());
        let until = stored.and_then(|text| text.parse().ok()).unwrap_or_default();
        // An earlier process may have crashed between arming and storing its promise. The first check then disarms.
        let may_be_armed = promise.pods.is_empty() && lease_file().exists();
        let watchdog = may_be_armed.then(Watchdog::arm).and_then(Result::ok);
        Self { lease: Lease { promise, until }, watchdog, fed: None, logged: String::new() }
    }

    /// Checks the lease, and acts on it.
    pub(super) fn tick(&mut self) {
        let line =
            self.enforce().map_or_else(|error| format!("the watchdog is not fed: {error:#}"), str::to_owned);
        log_change(&mut self.logged, line);
    }

    fn enforce(&mut self) -> Result<&'static str> {
        if self.lease.promise.pods.is_empty() {
            self.disarm()?;
            return Ok("no pod on this node is protected");
        }
        let is_valid = self.lease.is_valid(uptime());
        ensure!(
            is_valid || self.stop_pods()?,
            "the lease has expired, and pods or their volumes are still in use"
        );
        // After a boot the pods have never run, so there is nothing to reset.
        if self.lease.until > 0 {
            let fed = self.feed();
            if fed.is_err() {
                self.lease.expire(uptime());
            }
            fed?;
        }
        Ok(if is_valid {
            "the watchdog is armed, and pods are protected"
        } else {
            "this node has no lease, so its protected pods are stopped until it reaches the API"
        })
    }

    /// Arms the watchdog if that is needed, and feeds it.
    fn feed(&mut self) -> Result<()> {
        match &self.watchdog {
            Some(watchdog) => watchdog.feed()?,
            None => self.watchdog = Some(Watchdog::arm()?),
        }
        self.fed = Some(Instant::now());
        let (file, new) = (lease_file(), lease_file().with_extension("new"));
        let stored = fs::write(&new, self.lease.until.to_string()).and_then(|()| fs::rename(&new, &file));
        // An earlier end is safe, but the next process must learn that the lease was held.
        stored
            .or_else(|error| if file.exists() { Ok(()) } else { Err(error) })
            .context("cannot write to /run")
    }

    /// Whole seconds since the watchdog was last fed; none unless this process has armed it.
    pub(super) fn unfed_s(&self) -> Option<u64> {
        self.watchdog.as_ref().and(self.fed).map(|at| at.elapsed().as_secs())
    }

    fn disarm(&mut self) -> io::Result<()> {
        self.watchdog.take().map_or(Ok(()), Watchdog::disarm)
    }

    /// Gives the lease up, and returns whether the promised pods are stopped by now.
    pub(super) fn stop_pods(&mut self) -> io::Result<bool> {
        self.lease.expire(uptime());
        let (root, Lease { promise, until }) = (Path::new("/"), &self.lease);
        // Pods may have started since the promise.
        let later = if promise.volumes { pods::started(root) } else { Default::default() };
        Ok(pods::stop(root, &(&promise.pods | &later))?
            && !(promise.volumes && *until > 0 && pods::has_volumes(root)?))
    }

    /// Adds to the promise, before a record is sent.
    ///
    /// # Errors
    /// It names pods, and the lease has expired or the watchdog cannot be armed. The promise is then unchanged.
    pub(super) fn extend(&mut self, next: &Promise) -> Result<()> {
        if !next.pods.is_empty() {
            ensure!(self.lease.is_valid(uptime()), "the lease has expired");
            self.feed()?;
        }
        self.lease.promise = self.lease.promise.and(next);
        Ok(())
    }

    /// Stops the pods and then disarms the watchdog, before the process ends. Returns whether that is done.
    pub(super) fn shut_down(&mut self) -> bool {
        let is_stopped = self.stop_pods().unwrap_or(false);
        self.tick();
        if is_stopped {
            // They stay blocked, and the stored promise is for the next process.
            self.lease.promise.pods.clear();
        }
        is_stopped && self.disarm().is_ok()
    }
}
