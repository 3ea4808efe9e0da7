//! The story by commands of `qb`, whose only door is the relay.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Result;
use qb_model::basics::driver::KUBEADM;
use qb_tests::command::{Qb, Ran};
use qb_tests::fleet::{ADMIN, ENTER, Id};
use qb_tests::relay::Relay;

use super::{ADDON, CLUSTER, LABEL, OPTION, ORG, SITE, Way, await_node};

/// The owner's computer.
pub(crate) struct Commands {
    pub(super) qb: Qb,
    pub(super) driver: &'static str,
}

impl Commands {
    /// Creates the site, and registers it at the relay. Its enrolment file is `site.enroll.json` beside the configuration.
    pub(crate) fn create_site(qb: Qb, relay: &Relay, driver: &'static str) -> Result<Self> {
        let (own, url, key) = (Self { qb, driver }, relay.url(), format!("--relay-key={}", relay.key));
        let enrolment = format!("--enroll={}", own.file("site.enroll.json").display());
        own.run(&[
            "site",
            "create",
            SITE,
            "--admin",
            ADMIN,
            "--no-passphrase",
            "--relay",
            &url,
            &key,
            &enrolment,
        ])?;
        own.run(&["site", "use", SITE, "--remove-door=unix:/run/qb/agent/agent.sock"])?;
        own.run(&["relay", "register", &url, "--org", ORG]).map(|_| own)
    }

    /// A file beside the configuration.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.qb.config.with_file_name(name)
    }

    /// Runs a command with `--yes`, which must succeed.
    pub(super) fn run(&self, args: &[&str]) -> Result<Ran> {
        self.qb.run_within(ENTER, &[&["--yes"], args].concat(), Stdio::null())?.ended(0)
    }

    /// The public key that signs this computer's bundles.
    pub(super) fn publisher(&self) -> Result<String> {
        Ok(self.run(&["key", "export-public", &format!("{SITE}-publisher")])?.stdout.trim().to_owned())
    }

    /// Has the site download Kubernetes, or sends it a bundle of stand-ins.
    pub(super) fn get_software(&self, version: &str) -> Result<()> {
        let build = ["bundle", "build", "--driver", self.driver, "--version", version];
        if self.driver == KUBEADM {
            return self.run(&[&build[..], &["--on-site"]].concat()).map(drop);
        }
        let file = self.file(&format!("{version}.qbb")).display().to_string();
        self.run(&[&build[..], &["-o", &file]].concat())?;
        self.run(&["bundle", "push", &file]).map(drop)
    }

    /// Has the site accept this computer's bundles.
    pub(super) fn trust_publisher(&self) -> Result<()> {
        self.run(&["bundle", "trust", SITE, "--", &self.publisher()?]).map(drop)
    }
}

impl Way for Commands {
    fn install_line(&mut self) -> Result<String> {
        Ok(self.run(&["package", "line"])?.stdout.trim().to_owned())
    }

    fn authorize(&mut self, _: &str, id: &Id) -> Result<()> {
        await_node("waiting", || self.qb.json(&["node", "list"]))?;
        self.run(&["node", "authorize", &id.fingerprint])?;
        await_node("pool", || self.qb.json(&["node", "list"]))
    }

    fn create(&mut self, version: &str) -> Result<()> {
        self.trust_publisher()?;
        self.get_software(version)?;
        self.run(&["cluster", "create", CLUSTER, "--driver", self.driver, "--version", version]).map(drop)
    }

    fn attach(&mut self, node: &str) -> Result<()> {
        self.run(&["cluster", "attach", CLUSTER, node]).map(drop)
    }

    fn set_addon(&mut self, manifest: &str) -> Result<()> {
        let file = self.file("manifest.yaml");
        std::fs::write(&file, manifest)?;
        self.run(&["cluster", "addon", "set", CLUSTER, ADDON, "-f", &file.to_string_lossy()]).map(drop)
    }

    fn set_option(&mut self) -> Result<()> {
        self.run(&["cluster", "set", CLUSTER, &format!("{}={}", OPTION.0, OPTION.1)]).map(drop)
    }

    fn label(&mut self, node: &str) -> Result<()> {
        self.run(&["node", "label", node, &format!("{}={}", LABEL.0, LABEL.1)]).map(drop)
    }

    fn upgrade(&mut self, version: &str) -> Result<()> {
        self.get_software(version)?;
        self.run(&["cluster", "upgrade", CLUSTER, "--version", version]).map(drop)
    }

    fn back_up(&mut self) -> Result<()> {
        self.run(&["cluster", "backup", CLUSTER]).map(drop)
    }

    fn restore(&mut self, backup: &str) -> Result<()> {
        self.run(&["cluster", "restore", CLUSTER, backup, "--confirm", CLUSTER]).map(drop)
    }
}
