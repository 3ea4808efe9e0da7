//! Add-ons with Secrets for many sites. No control plane runs here, so the test opens them with the nodes' keys.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_backup::DataKey;
use qb_model::NodeId;
use qb_model::action::NodeRole;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::{SignedReport, SiteReport};
use qb_model::fleet::step::Step;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::charts::prepare;
use super::{Fleet, SOON};

/// How the passwords of this test begin, as text and in base64.
const PASSWORD: &str = "-e invented- -e aW52ZW50ZWQt";

/// The key of a site's first node.
pub(super) fn node_seed(fleet: &Fleet, site: &str) -> Result<[u8; 32]> {
    Ok(fs::read(fleet.dir.join(site).join("node-1/identity/node.key"))?.as_slice().try_into()?)
}

/// The sealed data of clusters in the fleet's orders that this key opens.
pub(super) fn readable(fleet: &Fleet, seed: &[u8; 32]) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for file in fs::read_dir(fleet.dir.join("fleets/acme/parts"))? {
        let parts = Parts::parse(&fs::read(file?.path())?)?;
        for id in parts.sites() {
            let steps = parts.get(&id).context("a part is not valid")?.steps;
            for (scope, secret) in steps.iter().map(Step::sample).flat_map(|action| action.cluster_secrets())
            {
                let key =
                    secret.holders.iter().find_map(|to| DataKey::open(id, (&scope, secret.key), to, seed));
                let (Some(key), Some(encrypted)) = (key, qb_backup::encrypted_data(&secret)) else {
                    continue;
                };
                let data = key.decrypt(&scope, &encrypted).context("the key does not fit the data")?;
                all.push(serde_json::from_slice(&data)?);
            }
        }
    }
    Ok(all)
}

/// How many of these have a Secret with this password.
pub(super) fn count(all: &[Value], password: &str) -> usize {
    all.iter().filter(|data| data.to_string().contains(&STANDARD.encode(password))).count()
}

/// How many of the fleet's orders carry this password in a form that the node of a site can open.
fn opened(fleet: &Fleet, site: &str, password: &str) -> Result<usize> {
    Ok(count(&readable(fleet, &node_seed(fleet, site)?)?, password))
}

/// Has the voter of `lyon` report that its machine has another key. The report is dated ahead, so that the relay keeps it
/// until the site changes.
fn forge_report(fleet: &mut Fleet, thief: NodeId) -> Result<()> {
    let voter = SecretKey::from_bytes(&node_seed(fleet, "lyon")?);
    let path = fleet.dir.join("relay/relay.sqlite");
    let stored = || -> Result<SiteReport> {
        let database = rusqlite::Connection::open(&path)?;
        let text: String = database.query_row("SELECT report FROM fleet_reports", [], |row| row.get(0))?;
        Ok(serde_json::from_str::<SignedReport>(&text)?.parse_unverified()?)
    };
    eventually(SOON, "the relay keeps the forged report", || {
        let mut report = stored()?;
        ensure!(report.nodes[0].voter && report.nodes[0].role == Some(NodeRole::ControlPlane));
        (report.nodes[0].id, report.at) = (thief, report.at.plus(60_000));
        let forged = serde_json::to_string(&report.sign(&voter))?;
        fleet.relay.kill();
        rusqlite::Connection::open(&path)?.execute("UPDATE fleet_reports SET report = ?1", [forged])?;
        fleet.relay.start()?;
        fleet.soon("qb --site lyon node list >said 2>&1; qb fleet status >>said 2>&1 || true; test -z \"$(grep -i offline said)\"")?;
        ensure!(stored()?.nodes[0].id == thief);
        Ok(())
    })
}

#[test]
fn a_voter_cannot_have_secrets_sealed_to_a_key_that_it_reports() {
    Fleet::test(138, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let tools = prepare(fleet)?;
        fleet.shell(&format!(
            "{tools}qb cluster create prod --bundle k8s.qbb --all-sites -y --wait=60s
            touch lyon/hold/node-1; qb --site lyon cluster attach prod --control-plane node-1 -y --no-wait"
        ))?;

        let [own, thief] = [node_seed(fleet, "lyon")?, [9; 32]]
            .map(|seed| NodeId(SecretKey::from_bytes(&seed).public_key().0));
        fleet.shell(
            r#"echo '{apiVersion: v1, kind: Secret, metadata: {name: own}, stringData: {a: invented-own}}' >own.yaml
            mkdir nas shops; echo invented >password; printf 'site\nlyon\n' >shops/sites.csv
            echo "{template: shop, backups: {targets: {nas: {address: $PWD/nas}}}}" >shops/template.yaml"#,
        )?;
        for command in [
            "apply -f shops",
            "cluster addon set prod own -f own.yaml --all-sites",
            "cluster registry set prod m.example --user robot --password-file password --all-sites",
            "backup target add other $PWD/nas --all-sites",
        ] {
            forge_report(fleet, thief)?;
            fleet.shell(&format!(
                "rm -rf fleets/acme/parts; qb {command} -y --wait=60s
                grep -r '{own}' fleets/acme/parts; if grep -r '{thief}' fleets/acme/parts; then exit 1; fi"
            ))?;
        }
        Ok(())
    });
}

#[test]
fn secrets_are_sealed_for_each_site_that_lacks_them() {
    Fleet::test(177, |fleet| {
        fleet.join("lyon", 1, &["first=yes"])?;
        fleet.join("nice", 1, &[])?;
        let tools = prepare(fleet)?
            + r#"put() { qb cluster addon set prod shop --chart shop --values values.yaml --arch amd64 "$@"; }
            one() { put --set password=invented-one --set token=true "$@"; }
            has() { qb --site $1 cluster addon list prod -o json | grep '"bundle": "'; }
            attach() { touch $1/hold/node-1; qb --site $1 cluster attach prod --control-plane node-1 -y --no-wait; }
            "#;
        let run = |fleet: &Fleet, script: &str| fleet.shell(&format!("{tools}{script}"));
        run(fleet, "qb cluster create prod --bundle k8s.qbb --all-sites -y --wait=60s; attach lyon")?;
        fleet.soon(&format!("{tools}one --all-sites --waves 1 --plan=full >plan"))?;

        // A site without a control plane is left out. When it has one, the other keeps its order.
        run(
            fleet,
            "grep 'wave 1: 1 site (lyon)' plan
            fails 0 'cannot be sealed for 1 site (nice)' one --all-sites -y --wait=60s
            has lyon >first; fails 0 'need no change' one --sites first=yes -y; attach nice",
        )?;
        fleet.soon(&format!("{tools}one --all-sites --plan"))?;
        run(
            fleet,
            r#"one --all-sites -y --wait=60s; has nice; test "$(has lyon)" = "$(cat first)"
            fails 0 'need no change' one --all-sites -y
            fails 0 'default/token data.token is generated by each site' one --set replicas=2 --all-sites --plan

            # A later site gets the same bundle.
            put --set password=invented-two --sites first=yes -y --wait=60s
            put --set password=invented-two --all-sites -y --wait=60s
            test "$(has lyon)" != "$(cat first)"; test "$(has lyon)" = "$(has nice)"

            echo '{apiVersion: v1, kind: Secret, metadata: {name: own}, stringData: {a: invented-own}}' >own.yaml
            qb cluster addon set prod own -f own.yaml --all-sites -y --wait=60s"#,
        )?;
        for password in ["invented-one", "invented-two", "invented-own"] {
            let counts = [opened(fleet, "lyon", password)?, opened(fleet, "nice", password)?];
            ensure!(counts == [1, 1], "lyon and nice can open {password} in {counts:?} orders");
        }

        // Secrets that are too large for an order travel in the bundle.
        fs::write(fleet.dir.join("large.yaml"), format!("password: {}\n", "invented-".repeat(9_000)))?;
        run(
            fleet,
            &format!(
                r#"put --values large.yaml --all-sites -y --wait=60s
                find lyon -name "$(has lyon | cut -d'"' -f4).qbb" -size +100k | grep .
                for place in relay lyon nice fleets; do grep -rlsa SealedSecrets $place | grep .; done
                test -z "$(grep -rlsa {PASSWORD} relay relay.log lyon nice fleets plan)""#
            ),
        )
    });
}
