//! A fleet with a long log: what a new computer reads, and that history, dark sites and repairs still work.

use anyhow::{Result, ensure};
use qb_client::Context;
use qb_model::Digest;
use qb_model::action::Action;
use qb_model::fleet::entry::Body;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Step};
use qb_model::limits::DAY_MS;
use qb_tests::signing::now;
use sha2::{Digest as _, Sha256};

use super::Fleet;
use super::history::{comes_back, with_dark_site};

/// `at NAME` runs `qb` on that computer, and `new NAME KEY` sets one up with a key of the laptop.
const COMPUTERS: &str = r#"at() { computer=$1; shift; qb --config $computer/config.toml "$@"; }
    new() { at $1 fleet use --relay "$RELAY" --key keys/$2.key -- "$(cat id)"; }"#;

impl Fleet {
    pub(super) fn on_computers(&self, script: &str) -> Result<()> {
        self.shell(&format!("{COMPUTERS}\n{script}"))
    }

    /// Deploys versions from a computer. It connects anew for every tenth.
    pub(super) fn deploy_versions(&self, computer: &str, versions: std::ops::Range<u32>) -> Result<()> {
        self.deploy_padded(computer, versions, 0)
    }

    /// The same with manifests that are so many lines of 100 bytes longer, which hardly compress.
    pub(super) fn deploy_padded(
        &self,
        computer: &str,
        versions: std::ops::Range<u32>,
        lines: usize,
    ) -> Result<()> {
        let context = Context::open(Some(&self.dir.join(computer).join("config.toml")))?;
        tokio::runtime::Runtime::new()?.block_on(async {
            let mut session = context.fleet().await?;
            for version in versions {
                if version.is_multiple_of(10) {
                    session = context.fleet().await?;
                }
                let manifest = format!(
                    "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: shop}}\ndata: {{version: \"{version}\"}}"
                );
                let padding = (0..lines).map(|line| {
                    let [a, b] = [0, 1].map(|half| Digest(Sha256::digest(format!("{version} {line} {half}")).into()));
                    format!("{:#>100}", format!("{a}{b}"))
                });
                let manifest = manifest.lines().map(str::to_owned).chain(padding).collect();
                let step = Step::Do(Action::ClusterAddonSet { cluster: "prod".parse()?, addon: "shop".parse()?, manifest });
                let order = Order::new(Selector::all(), now().plus(180 * DAY_MS), vec![step]);
                session.append(Body::Order(Box::new(order))).await?;
            }
            Ok(())
        })
    }

    /// The bytes of the log that a pipeline's new runner gets. It stores every entry that it reads.
    fn bytes_of_runner(&self, name: &str) -> Result<u64> {
        self.on_computers(&format!("new {name} ci; at {name} fleet status"))?;
        let size =
            |file| std::fs::metadata(self.dir.join(name).join("fleets/acme").join(file)).map(|it| it.len());
        Ok(size("log.jsonl")? + size("archive.jsonl").unwrap_or(0))
    }

    /// Rebuilds the relay when the sites have lost their files of the archive, too.
    fn repair_from(&mut self, computer: &str) -> Result<()> {
        self.lose_database()?;
        self.shell("rm -rf ./*/node-*/fleet-log/archive")?;
        let link = self.relay.invite("acme")?;
        self.on_computers(&format!(
            "echo '{link}' | at {computer} relay org join --key acme; at {computer} fleet repair --no-wait"
        ))
    }
}

#[test]
fn a_new_computer_reads_what_is_in_force_and_the_rest_is_archived() {
    Fleet::test(233, |fleet| {
        with_dark_site(fleet)?;
        fleet.on_computers(
            r#"qb key new ci --no-passphrase; qb fleet show | sed -n 's/^id  *//p' >id
            qb fleet admin add ci --role operator --class automation --public-key="$(qb key export-public ci)" --expires 90d -y --no-wait
            new first ci"#,
        )?;
        fleet.deploy_versions("first", 0..256)?;
        let early = fleet.bytes_of_runner("second")?;
        // The owner vouches for the log here, and is then away.
        fleet.shell("qb fleet show")?;
        fleet.deploy_versions("second", 256..768)?;
        let late = fleet.bytes_of_runner("third")?;
        ensure!(late < early * 5 / 4, "{early} bytes after 256 orders, {late} after 768");

        fleet.relay.kill();
        fleet.relay.start()?;
        fleet.on_computers(
            r#"new owner acme; grep '"role":"owner"' owner/fleets/acme/checkpoints.json
            fails 0 ' 20 ' at third fleet order show 20
            at third fleet order withdraw 20 -y --no-wait; fails 3 withdrawn at third fleet order pause 20 -y
            test $(at third fleet audit --export whole.jsonl -o name | wc -l) -gt 768; qb fleet audit --file whole.jsonl >/dev/null
            at third fleet order list -o name | grep -x 20; qb fleet audit --file first/fleets/acme/log.jsonl >/dev/null
            # A copy that has changed since it was verified is verified again.
            cp third/fleets/acme/log.jsonl intact.jsonl; sed -i -E '$ s/"sig":"..../"sig":"AAAA/' third/fleets/acme/log.jsonl
            fails 1 'is damaged' at third fleet show; cp intact.jsonl third/fleets/acme/log.jsonl
            # A computer of release 0.3 has the whole log in this file.
            cp whole.jsonl first/fleets/acme/log.jsonl; at first fleet show; test $(wc -l <first/fleets/acme/log.jsonl) -lt 220
            # An owner does not go on from a pipeline's word.
            at second fleet use acme --key keys/acme.key; at second fleet show
            grep '"role":"owner"' second/fleets/acme/checkpoints.json"#,
        )?;
        fleet.deploy_versions("third", 768..769)?;

        // A computer that lacks the archive rebuilds all but that.
        fleet.on_computers("at owner fleet show; new late acme; qb fleet show")?;
        fleet.repair_from("late")?;
        fleet.on_computers("new fourth ci; fails 1 'entries before entry' at fourth fleet audit -o name")?;
        fleet.repair_from(".")?;
        fleet.on_computers("at fourth fleet audit >/dev/null")?;
        comes_back(fleet)
    });
}

#[test]
fn a_log_of_twice_the_quota_is_rebuilt_and_moved_from_new_computers() {
    const QUOTA: &str = "[quota]\nfleet_mib = 2\n";
    Fleet::test(157, |fleet| {
        fleet.relay.restart_with_settings("[quota]\nfleet_mib = 0\n")?;
        fleet.shell("fails 0 'raise fleet_mib' qb fleet status")?;
        fleet.relay.restart_with_settings(QUOTA)?;
        with_dark_site(fleet)?;
        fleet.deploy_padded(".", 0..720, 40)?;
        fleet.on_computers(
            r#"qb fleet show | sed -n 's/^id  *//p' >id; new late acme
            test $(cat fleets/acme/log.jsonl fleets/acme/archive.jsonl | wc -c) -gt 4194304
            fails 0 'add --all' qb fleet order list
            test $(qb fleet order list --in-force -o name | wc -l) -lt 220"#,
        )?;

        // The fleet works without its archive, and another computer adds that later.
        fleet.repair_from("late")?;
        fleet.on_computers(
            "fails 0 'lack archived entries' at late fleet repair --no-wait
            fails 0 'gets the archived entries' qb fleet repair --no-wait
            if grep 'lack archived entries' said; then exit 1; fi",
        )?;
        comes_back(fleet)?;

        let (mut second, variables) = fleet.second_relay()?;
        second.restart_with_settings(QUOTA)?;
        fleet.on_computers(&format!(
            r#"{variables}; new mover acme
            fails 0 'no longer needs' at mover fleet move $NEW --relay-key="$NEW_KEY" -y
            RELAY=$NEW; new auditor acme
            at auditor fleet audit -o name >entries; test $(wc -l <entries) -gt 720"#
        ))
    });
}

#[test]
fn a_site_whose_next_entry_is_lost_joins_again() {
    Fleet::test(212, |fleet| {
        with_dark_site(fleet)?;
        fleet.deploy_versions(".", 0..200)?;
        fleet.on_computers("qb fleet show | sed -n 's/^id  *//p' >id; new late acme")?;
        fleet.repair_from("late")?;
        fleet.site("nice")?.start()?;
        fleet.soon("qb fleet status 2>&1 | grep 'qb fleet join nice --again'")?;
        fleet
            .shell("fails 3 'lacks archived entries' qb fleet join nice -y; qb fleet join nice --again -y")?;
        fleet.shell("fails 0 'confirmed by 2 sites' qb node policy --consent on --all-sites -y --wait=120s")
    });
}

#[test]
fn a_fork_shows_and_is_repaired_after_its_entries_were_archived() {
    Fleet::test(213, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.relay.kill();
        fleet.shell("cp -a relay backup; cp -a fleets fleets-then")?;
        fleet.relay.start()?;
        fleet.shell("qb node policy --consent on --all-sites -y --wait=60s")?;
        fleet.relay.kill();
        fleet.shell("rm -r relay fleets; mv backup relay; mv fleets-then fleets")?;
        fleet.relay.start()?;
        fleet.deploy_versions(".", 0..200)?;
        fleet.soon("qb fleet status -o json | grep fleet-fork")?;
        fleet.shell("fails 3 'lyon --again' qb fleet join lyon -y; qb fleet join lyon --again -y")?;
        fleet.shell("fails 0 'confirmed by 1 site' qb node policy --consent off --all-sites -y --wait=120s")
    });
}
