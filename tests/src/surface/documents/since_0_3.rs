//! The commands that came with 0.3.0, as far as they answer without real Kubernetes or a browser.

use std::fs;

use anyhow::{Context as _, Result};

use super::Recorder;
use crate::kubernetes::sham_folder;
use crate::signing::Signatory;

/// The keys of a provider that nobody contacts.
const JWKS: &str = r#"{"keys": [{"kty": "EC", "crv": "P-256", "kid": "one", "use": "sig",
    "x": "axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "y": "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}]}"#;
/// The fields of a site's report whose form depends on neither the machine, the version nor the moment.
const REPORTED: [&str; 9] =
    ["v", "site", "at", "epoch", "index", "level", "fleet", "node_count", "nodes_down"];

impl Recorder {
    /// Records them. The site is in no fleet afterwards.
    pub(super) fn since_0_3(&mut self) -> Result<()> {
        self.cluster_settings()?;
        self.people()?;
        self.fleet()
    }

    /// Settings of a Kubernetes cluster that has no nodes.
    fn cluster_settings(&mut self) -> Result<()> {
        let folder = self.site.dir.join("k8s");
        sham_folder(&folder, 1_000)?;
        let (from, file) = (format!("--from={}", folder.display()), format!("{}.qbb", folder.display()));
        self.site.qb.ok(&["bundle", "build", "--driver=kubeadm", "--version=1.36.2", &from, "-o", &file])?;
        self.site.qb.ok(&["bundle", "push", &file])?;
        self.site.qb.ok(&["cluster", "create", "k8s", "--driver=kubeadm", "--version=1.36.2", "-y"])?;
        fs::write(
            self.site.dir.join("shop.yaml"),
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: shop}\n",
        )?;
        self.run_all(&[
            ("node drain-policy", "--force --timeout 90s -y", 0),
            ("node drain-policy", "", 0),
            ("node updates", "", 0),
            ("cluster group set", "k8s big --all --label size=big kubelet.maxPods=200 -y --no-wait", 0),
            ("cluster group list", "k8s", 0),
            ("cluster group settings", "", 0),
            ("cluster group remove", "k8s big -y --no-wait", 0),
            ("cluster registry set", "k8s docker.io --mirror https://mirror.example -y --no-wait", 0),
            ("cluster registry list", "k8s", 0),
            ("cluster registry remove", "k8s docker.io -y --no-wait", 0),
            ("cluster endpoint add", "k8s k8s.example -y --no-wait", 0),
            ("cluster endpoint list", "k8s", 0),
            ("cluster endpoint remove", "k8s k8s.example -y --no-wait", 0),
            ("cluster addon set", "k8s shop -f shop.yaml -n shop -y --no-wait", 0),
            ("cluster addon list", "k8s", 0),
            ("cluster delete", "k8s --propose -y", 7),
        ])
    }

    /// Invitations and single sign-on.
    fn people(&mut self) -> Result<()> {
        fs::write(self.site.dir.join("jwks.json"), JWKS)?;
        let provider = "--issuer https://login.example --cli-client qb-cli --keys jwks.json";
        self.run_all(&[
            ("admin invite", "eve", 0),
            ("admin requests", "", 0),
            ("admin review", "", 0),
            ("sso set", &format!("{provider} --group ops:operator -y"), 0),
            ("sso group add", "support --role viewer -y", 0),
            ("sso show", "", 0),
            ("sso group remove", "support -y", 0),
            ("sso remove", "--confirm lyon", 0),
        ])
    }

    /// A fleet, from its creation until the site has left it.
    fn fleet(&mut self) -> Result<()> {
        let relay = format!("--relay {} --relay-key={}", self.relay.url(), self.relay.key);
        let jon = Signatory::fresh("jon")?.public_key();
        // A port of the first machine on which nothing listens.
        let hook = format!("http://{}:9/qb", self.site.agents[0].spec.address);
        self.run_all(&[
            ("fleet create", &format!("acme {relay} --admin mira --no-passphrase -y"), 0),
            ("fleet join", "lyon --label region=south -y", 0),
            ("fleet admin add", &format!("jon --role operator --public-key={jon} --wait=1m -y"), 0),
            // The flag is part of the name: without it, the command prints another document.
            ("backup schedule --all-sites", "--every 2h --wait=1m -y", 0),
            ("fleet order list", "", 0),
            ("fleet order show", "3", 0),
            ("fleet list", "", 0),
            ("fleet show", "", 0),
            ("fleet admin list", "", 0),
            ("fleet approve", "", 0),
            ("fleet audit", "", 0),
            ("fleet bundle push", "k8s.qbb -y", 0),
            ("fleet bundle list", "", 0),
            ("relay org metrics-token", "acme", 0),
        ])?;
        self.fleet_status()?;
        self.run_all(&[
            ("fleet channel add", &format!("team webhook --url {hook} -y --no-wait"), 0),
            ("fleet channel remove", "team -y", 0),
            ("fleet admin role", "jon viewer -y", 0),
            ("fleet admin remove", "jon --confirm jon --wait=1m", 0),
            ("fleet label", "lyon size=small -y", 0),
            ("fleet limit", "lyon --refuse cluster.delete -y", 0),
            ("fleet leave", "lyon --confirm lyon -y", 0),
            ("fleet forget", "acme -y", 0),
        ])
    }

    /// Its exit code, counts and problems also tell of this machine's own disk, and are left out.
    fn fleet_status(&mut self) -> Result<()> {
        let mut status = self.site.qb.run(&["fleet", "status", "-o", "json"])?.json()?;
        let report = status.pointer_mut("/sites/0/report").and_then(|report| report.as_object_mut());
        report.context("the site has not reported")?.retain(|field, _| REPORTED.contains(&field.as_str()));
        for varies in ["/counts", "/sites/0/problems"] {
            status.pointer_mut(varies).with_context(|| format!("the status lacks {varies}"))?.take();
        }
        self.record("fleet status", &status);
        Ok(())
    }
}
