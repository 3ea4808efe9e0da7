//! The story by `curl`, through `qb serve`. No route creates a site or uploads the stand-ins of a rehearsal: `qb` does those.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_model::basics::driver::KUBEADM;
use qb_tests::fleet::{ENTER, Id, SOON};
use qb_tests::process::Process;
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::{ADDON, CLUSTER, Commands, LABEL, OPTION, SITE, Way, await_node};

/// The owner's computer with a running server.
pub(crate) struct Curl {
    commands: Commands,
    url: String,
    _server: Process,
}

impl Curl {
    /// Starts `qb serve` on a free port.
    pub(crate) fn start(commands: Commands) -> Result<Self> {
        let log = commands.file("serve.log");
        let server = commands.qb.start(&["serve", "--listen=127.0.0.1:0"], &log)?;
        let url = eventually(SOON, "qb serve listens", || {
            let text = std::fs::read_to_string(&log)?;
            let url = text.split_once('\n').map(|(url, _)| url.to_owned());
            url.filter(|url| url.starts_with("http")).context(text)
        })?;
        let token = std::fs::read_to_string(commands.file("serve/token"))?;
        std::fs::write(commands.file("curlrc"), format!("oauth2-bearer {token}\n"))?;
        Ok(Self { commands, url, _server: server })
    }

    fn curl(&self, path: &str, flags: &[&str]) -> Result<Value> {
        let ran = Command::new("curl")
            .args(["-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "90", "--config"])
            .arg(self.commands.file("curlrc"))
            .arg(format!("{}/v1/{path}", self.url))
            .args(flags)
            .output()?;
        let [stdout, stderr] = [&ran.stdout, &ran.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(ran.status.success(), "{path}: {stderr} {stdout}");
        Ok(serde_json::from_str(&stdout)?)
    }

    fn get(&self, leaf: &str) -> Result<Value> {
        self.curl(&format!("sites/{SITE}/{leaf}"), &[])
    }

    /// Sends a change, and polls its operation, which must succeed.
    fn change(&self, method: &str, leaf: &str, body: &Value) -> Result<()> {
        let started =
            self.curl(&format!("sites/{SITE}/{leaf}?wait=0s"), &["-X", method, "-d", &body.to_string()])?;
        let path =
            format!("operations/{}?wait=60s", started["id"].as_str().context("the operation has no id")?);
        let ended = eventually(ENTER, "the operation ends", || {
            let operation = self.curl(&path, &[])?;
            ensure!(operation["state"] != "running", "{operation}");
            Ok(operation)
        })?;
        ensure!(ended["state"] == "succeeded", "{ended}");
        Ok(())
    }

    fn change_cluster(&self, method: &str, leaf: &str, body: &Value) -> Result<()> {
        self.change(method, &format!("clusters/{CLUSTER}/{leaf}"), body)
    }

    fn get_software(&self, version: &str) -> Result<()> {
        match self.commands.driver {
            KUBEADM => self.change("POST", "bundles", &json!({ "version": version })),
            _ => self.commands.get_software(version),
        }
    }
}

impl Way for Curl {
    fn install_line(&mut self) -> Result<String> {
        let answer = self.get("install-line")?;
        Ok(answer["line"]
            .as_str()
            .with_context(|| format!("the answer lacks the install command: {answer}"))?
            .to_owned())
    }

    fn authorize(&mut self, _: &str, id: &Id) -> Result<()> {
        await_node("waiting", || self.get("nodes"))?;
        self.change("POST", "nodes", &json!({ "nodes": [id.fingerprint] }))?;
        await_node("pool", || self.get("nodes"))
    }

    fn create(&mut self, version: &str) -> Result<()> {
        self.change(
            "POST",
            "publishers",
            &json!({ "name": SITE, "public_key": self.commands.publisher()? }),
        )?;
        self.get_software(version)?;
        // Kubernetes is the default.
        let driver = Some(self.commands.driver).filter(|driver| *driver != KUBEADM);
        self.change("POST", "clusters", &json!({ "name": CLUSTER, "driver": driver }))
    }

    fn attach(&mut self, _: &str) -> Result<()> {
        self.change_cluster("POST", "attach", &json!({ "count": 1 }))
    }

    fn set_addon(&mut self, manifest: &str) -> Result<()> {
        self.change_cluster("PUT", &format!("addons/{ADDON}"), &json!({ "manifest": manifest }))
    }

    fn set_option(&mut self) -> Result<()> {
        self.change_cluster("PATCH", "options", &json!({ "options": { OPTION.0: OPTION.1 } }))
    }

    fn label(&mut self, node: &str) -> Result<()> {
        self.change("PATCH", &format!("nodes/{node}/labels"), &json!({ "labels": { LABEL.0: LABEL.1 } }))
    }

    fn upgrade(&mut self, version: &str) -> Result<()> {
        self.get_software(version)?;
        self.change_cluster("POST", "upgrade", &json!({ "version": version }))
    }

    fn back_up(&mut self) -> Result<()> {
        self.change_cluster("POST", "backups", &json!({}))
    }

    fn restore(&mut self, _: &str) -> Result<()> {
        self.change_cluster("POST", "restore", &json!({ "backup": "latest", "confirm": CLUSTER }))
    }
}
