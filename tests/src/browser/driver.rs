//! Starts the driver of the browser that `QB_BROWSER` names: `chromium`, the default, `firefox` or `webkit`.
//!
//! Chromium's headless shell is used if it is installed. It has the same engine, and takes a third of the processor time.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use crate::lab::system::on_path;
use crate::process::Process;
use crate::wait::eventually;

/// How long a driver may take to start.
const START: Duration = Duration::from_secs(30);

/// A driver that listens.
pub(super) struct Driver {
    pub(super) port: u16,
    /// What a session asks for.
    pub(super) capabilities: Value,
    /// Only Chromium emulates screens, and runs a test's script before the page's own.
    pub(super) is_chromium: bool,
    _process: Process,
}

impl Driver {
    /// Its files and the browser's lie below `dir`.
    pub(super) fn start(dir: &Path) -> Result<Self> {
        let (program, mut capabilities) = match std::env::var("QB_BROWSER").as_deref().unwrap_or("chromium") {
            "chromium" => ("chromedriver", chromium(dir)),
            "firefox" => ("geckodriver", json!({"moz:firefoxOptions": {"args": ["-headless"]}})),
            "webkit" => ("WebKitWebDriver", json!({})),
            other => bail!("QB_BROWSER is {other}: choose chromium, firefox or webkit"),
        };
        capabilities["acceptInsecureCerts"] = json!(true);
        let (is_chromium, log) = (program == "chromedriver", dir.join("driver.log"));
        let path =
            on_path(program).with_context(|| format!("{program} is missing: .ci/setup browser browsers"))?;
        // WebKit's does not say which port it has chosen.
        let given =
            if is_chromium { 0 } else { TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port() };
        let mut process = Process::spawn(&path, [format!("--port={given}")], &log)?;
        let port = eventually(START, &format!("{program} listens"), || {
            let text = std::fs::read_to_string(&log)?;
            ensure!(process.ended().is_none(), "it ended: {text}");
            let said = text
                .split("successfully on port ")
                .nth(1)
                .and_then(|rest| rest.split_once('.')?.0.parse().ok());
            Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, said.unwrap_or(given)))?.peer_addr()?.port())
        })?;
        Ok(Self { port, capabilities, is_chromium, _process: process })
    }
}

fn chromium(dir: &Path) -> Value {
    let profile = format!("--user-data-dir={}", dir.join("profile").display());
    // `--no-sandbox`: tests run as root in containers. The rest keeps the browser off the network.
    let args = [
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-dev-shm-usage",
        "--no-first-run",
        "--no-proxy-server",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--disable-quic",
        "--lang=en-US",
        "--window-size=1440,900",
        &profile,
    ];
    match on_path("chromium-headless-shell") {
        Some(shell) => {
            json!({"browserName": "chrome-headless-shell", "goog:chromeOptions": {"binary": shell, "args": args}})
        }
        None => json!({"browserName": "chrome", "goog:chromeOptions": {"args": args}}),
    }
}
