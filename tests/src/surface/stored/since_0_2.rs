//! What releases store since 0.2.0: feature level 2 with its standing orders, alerts, sealed backups, and a relay's
//! database in PostgreSQL.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_backup::Description;
use qb_model::{Digest, PublicKey};
use sha2::{Digest as _, Sha256};

use super::{Maker, SOON};
use crate::kubernetes::sham_folder;
use crate::signing::now;
use crate::wait::eventually;

/// Stands for a snapshot of etcd: a real one has megabytes that do not compress.
const SNAPSHOT: &[u8] = b"the snapshot of a store";
/// Stands for the keys and certificates of a cluster.
const IDENTITY: &[u8] = b"the identity of a cluster";
/// Runs in `pg_virtualenv`: imports the relay's directory `$2` with the program `$1`, and dumps the database. Comments
/// and commands of psql are dropped, since they depend on the version of PostgreSQL.
const DUMP: &str = r#"umask 077; echo "$PGPASSWORD" >password
    printf 'state = "%s/state"\ndatabase_password_file = "%s/password"\n' "$PWD" "$PWD" >relay.toml
    echo "database = \"postgres://$PGUSER@localhost:$PGPORT/postgres\"" >>relay.toml
    "$1" import --config relay.toml "$2"
    pg_dump --no-owner --no-privileges --file=dump postgres
    grep -v -e '^--' -e '^\\restrict' -e '^\\unrestrict' -e '^$' dump >relay.sql"#;

impl Maker {
    /// Raises the site to feature level 2 at least, and gives it standing orders and an invitation at its relay.
    pub(super) fn standing_orders(&self) -> Result<()> {
        let share = self.site.dir.join("share");
        fs::create_dir(&share)?;
        fs::write(self.site.dir.join("hook.secret"), "signs the webhook")?;
        sham_folder(&self.site.dir.join("k8s"), 1_000)?;
        // A port of the first machine on which nothing listens: what was not sent stays in the ledgers.
        let hook = format!("http://{}:9/qb", self.site.agents[0].spec.address);
        self.all(&[
            "node rename node-3 spare -y",
            "node rename spare node-3 -y",
            "alert silence unit-failed --on node-2 --for 80d --reason ticket -y",
            "alert threshold disk-nearly-full --warning 80 -y",
            &format!(
                "alert channel add hook webhook --url {hook} --secret-file hook.secret --relay -y --no-wait"
            ),
            "backup schedule --every 15m -y",
            &format!("backup target add share {} -y", share.display()),
            "node policy --drain-upgrades off -y",
            "heal set --cordon-after 5m -y",
            "heal pause -y",
            "relay org invite acme -y",
            // Only a cluster of Kubernetes takes grants and options. No node ever runs this one.
            "bundle build --driver kubeadm --version 1.36.2 --from k8s -o k8s.qbb",
            "bundle push k8s.qbb",
            "cluster create k8s --driver kubeadm --version 1.36.2 -y",
            "cluster grant k8s ana --role edit -n shop -y",
            "cluster set k8s audit-log=on -y --no-wait",
        ])
    }

    /// Stops a machine until the voter has stored an alert about it.
    pub(super) fn alert(&mut self) -> Result<()> {
        self.site.agent("node-3")?.stop()?;
        let voter = self.site.agents[0].state.clone();
        eventually(SOON, "the voter has stored an alert", || {
            let listed = self.qb("alert list -o json", 0)?.stdout;
            let stored = fs::read(voter.join("alerts"))?;
            ensure!(
                listed.contains("node-silent") && stored.windows(6).any(|part| part == b"node-3"),
                "{listed}"
            );
            Ok(())
        })?;
        self.site.start_one("node-3")
    }

    /// Packs a sealed backup of the site as its target got it, and one of a cluster. Without real Kubernetes no program
    /// writes the latter, so the library of these sources seals it.
    pub(super) fn sealed_backups(&mut self) -> Result<()> {
        let dir = self.site.dir.join("sealed");
        fs::create_dir(&dir)?;
        let share = self.site.dir.join("share");
        self.qb(&format!("backup fetch {} lyon -o sealed/site.backup", share.display()), 0)?;
        let owner: PublicKey = self.qb("key export-public lyon", 0)?.stdout.trim().parse()?;
        let description = Description {
            site: self.site.view()?.id.parse()?,
            cluster: "k8s".parse()?,
            taken: now(),
            version: "1.36.2".parse()?,
            digest: Digest(Sha256::digest(SNAPSHOT).into()),
            bytes: SNAPSHOT.len() as u64,
            revision: 4711,
            keys: 300,
            pods: "10.244.0.0/16".parse()?,
            services: Some("10.96.0.0/12".parse()?),
        };
        let mut file = fs::File::create(dir.join("cluster.backup"))?;
        qb_backup::seal(description, &[owner], IDENTITY, &mut std::io::Cursor::new(SNAPSHOT), &mut file)?;
        self.pack("backups", &dir, |_| true)
    }

    /// Packs a dump of the PostgreSQL database into which the release imported the stopped relay's directory.
    pub(super) fn postgres(&self, relay: &Path) -> Result<()> {
        let dir = tempfile::tempdir()?;
        let mut command = Command::new("pg_virtualenv");
        command.args(["-t", "sh", "-euc", DUMP, "sh"]).arg(self.relay.program.canonicalize()?).arg(relay);
        let ran = command.current_dir(dir.path()).output();
        let ran = ran.context("cannot run pg_virtualenv: .ci/setup postgres installs it")?;
        ensure!(ran.status.success(), "cannot dump the relay: {}", String::from_utf8_lossy(&ran.stderr));
        self.pack("postgres", dir.path(), |path| path == Path::new("relay.sql"))
    }
}
