//! However an upgrade of Kubernetes is ordered, an add-on of the catalogue first gets a version that runs on both.
//!
//! No node can run Kubernetes here. So the site accepts the add-on's order, and then refuses the upgrade because the cluster is
//! empty. It would refuse for the add-on first, if that were still the old one.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use qb_drivers::addon_sets::{CATALOGUE, Set};
use qb_tests::kubernetes::sham_folder;
use qb_tests::small_release::{Files, image, serve};
use serde_json::Value;

use super::Fleet;

/// Templates take no `--catalogue`, so this is an add-on of the program's own catalogue.
const ADDON: &str = "calico";
const KUBERNETES: [&str; 2] = ["1.35.2", "1.36.2"];

/// Writes a catalogue in which placeholders stand for two releases of the add-on, and returns their versions and the
/// placeholders' mirror. The first release does not run on the newer Kubernetes, and the second runs on both.
fn write_catalogue(fleet: &Fleet) -> Result<([String; 2], String)> {
    let (_, text) = CATALOGUE.into_iter().find(|(name, _)| *name == ADDON).context("the add-on is gone")?;
    let (set, mut files) = (Set::parse(text).map_err(anyhow::Error::msg)?, Files::new());
    let (now, next) = (KUBERNETES[0].parse()?, KUBERNETES[1].parse()?);
    let digest = image(&mut files, "/a.example/app", "1");
    let mut own = "meaning = 'a placeholder'\npod-network = true\n".to_owned();
    let mut add = |runs_on_next: bool| -> Result<String> {
        let mut all = set.releases.iter();
        let found = all.find(|it| it.kubernetes.hold(&now) && it.kubernetes.hold(&next) == runs_on_next);
        let release = found.context("the catalogue has no such release any more: change KUBERNETES")?;
        writeln!(
            own,
            "[[release]]\nversion = '{}'\nkubernetes = '{}'",
            release.version,
            String::from(release.kubernetes)
        )?;
        writeln!(own, "images = ['a.example/app:1@sha256:{digest}']")?;
        Ok(release.version.to_string())
    };
    let (new, old) = (add(true)?, add(false)?);
    std::fs::create_dir_all(fleet.dir.join("catalogue/addons"))?;
    std::fs::write(fleet.dir.join(format!("catalogue/addons/{ADDON}.toml")), own)?;
    Ok(([old, new], serve(files)?))
}

/// Runs `order` for a site whose cluster `prod` has the older Kubernetes and the older add-on, and expects the newer add-on.
/// Site and fleet have all bundles, and `$NEXT` is the newer Kubernetes.
fn upgrades_addon_first(net: u8, order: &str) {
    Fleet::test(net, |fleet| {
        fleet.join("lyon", 1, &[])?;
        sham_folder(&fleet.dir.join("files"), 1_000)?;
        let (([old, new], mirror), [now, next]) = (write_catalogue(fleet)?, KUBERNETES);
        let tools = format!("export QB_MIRROR={mirror}; NEXT={next}; lyon() {{ qb --site lyon \"$@\"; }}\n");
        fleet.shell(&format!(
            r#"{tools}lyon bundle trust own "$(qb key export-public lyon-publisher)" -y
            for v in {now} {next}; do lyon bundle build --driver kubeadm --version $v --from files --allow-missing-images -o $v.qbb; done
            for v in {old} {new}; do lyon bundle build --addon {ADDON} --version $v --catalogue catalogue -o $v.qbb; done
            for file in *.qbb; do lyon bundle push $file; qb fleet bundle push $file; done
            lyon cluster create prod --version {now} --cni none -y
            lyon cluster addon set prod {ADDON} --version {old} -y"#
        ))?;
        // A fleet's plan is made from the site's signed report, which follows a change within five seconds.
        fleet.soon(&format!("qb fleet status --versions | grep -F {old}"))?;
        fleet.shell(&format!(
            "{tools}if {order} >said 2>&1; then exit 1; fi; cat said >&2; grep -q 'nothing to upgrade' said"
        ))?;
        let cluster: Value = fleet.site("lyon")?.get("/clusters/prod")?;
        ensure!(cluster["addons"][0]["version"] == new, "the cluster has {}", cluster["addons"]);
        Ok(())
    });
}

#[test]
fn by_the_command_for_one_site() {
    upgrades_addon_first(225, "lyon cluster upgrade prod --version $NEXT -y");
}

#[test]
fn by_the_command_for_many_sites() {
    upgrades_addon_first(226, "qb cluster upgrade prod --version $NEXT --all-sites -y --wait=60s");
}

#[test]
fn by_a_template() {
    upgrades_addon_first(
        228,
        r#"mkdir shops; printf 'name,machines\nlyon,node-1\n' >shops/sites.csv
        echo "{template: shop, clusters: {prod: {version: $NEXT, selector: {kind: none}, addons: {calico: {}}}}}" >shops/template.yaml
        qb apply -f shops -y --wait=60s"#,
    );
}
