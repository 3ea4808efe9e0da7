//! After a theft: the review of a stolen key, and the removal of an admin while the site is offline.

use anyhow::{Result, ensure};
use qb_model::Millis;
use qb_model::action::{Action, KeyClass, Label, NewKey, RevokeReason, Role};
use qb_model::limits::DAY_MS;
use qb_model::trust::revocation::UNTIL_DELIVERED;
use qb_tests::kubernetes::sham_folder;
use qb_tests::relay::Door;
use qb_tests::signing::{Signatory, now};
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::people::shell;
use super::through_relay::Linked;
use super::{SOON, fresh, or_logs, waiting};

/// An owner configures the site. Then the key of `ana` is used for every kind of change.
const THEFT: &str = r#"
    qb node authorize node-1 -y
    qb bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb
    qb bundle trust acme "$(qb key export-public lyon-publisher)" -y; qb bundle push k8s.qbb
    qb cluster create prod --driver kubeadm -y
    for name in ana eve vera; do qb key new $name --no-passphrase; done
    qb admin add ana --role owner --public-key "$(qb key export-public ana)" -y
    qb admin add vera --role viewer --public-key "$(qb key export-public vera)" -y
    manifest() { printf 'apiVersion: v1\nkind: Namespace\nmetadata:\n  name: %s\n' $1 >addon.yaml; }
    manifest original; qb cluster addon set prod policies -f addon.yaml -y
    qb cluster set prod encrypt-secrets=on audit-log=on -y --no-wait
    echo signing-secret >hook; qb alert channel add ops webhook --url http://127.0.0.1:9/ops --secret-file hook --no-wait -y
    qb backup schedule --daily 30 -y

    ana() { qb --key ana "$@" -y; }
    ana cluster set prod profiling=off --no-wait
    ana cluster set prod kubelet.maxPods=200 audit-log- profiling- --no-wait
    manifest altered; ana cluster addon set prod policies -f addon.yaml
    manifest miner; ana cluster addon set prod miner -f addon.yaml
    ana cluster grant prod vera --role cluster-admin
    ana alert channel remove ops
    ana backup schedule --daily 1 --confirm lyon
    mkdir loot; ana backup target add loot "$PWD/loot" --no-wait
    ana token mint -o thief.token
    ana node authorize node-2
    ana node rename node-2 rogue
    ana admin role vera operator
    ana admin add eve --role operator --public-key "$(qb key export-public eve)"
    qb --key eve node label node-1 by=eve -y
    qb node label node-1 rack=r1 -y

    qb admin revoke-key ana "$(qb key export-public ana)" --compromised -y 2>revoked; cat revoked >&2
    grep -q option/prod/kubelet.maxPods revoked; grep -q '^Warning: .* qb admin revert' revoked
    fails 0 'On hold.*audit-log, kubelet.maxPods' qb cluster show prod
    fails 0 'audit-log  *on .held' qb cluster options prod"#;

const REVERT: &str = r#"
    fails 2 'matches nothing' qb admin revert --keep option/prod/kubelet.maxpods --confirm lyon
    fails 2 'confirm lyon' qb admin revert -y
    # As after an interruption, one step is done already.
    qb admin role vera viewer -y
    revert() { qb admin revert --keep option/prod/kubelet.maxPods --keep grant --confirm lyon; }
    revert
    fails 0 'No compromised key' revert
    qb site export -o site.yaml; cat site.yaml >&2
    for text in 'encrypt-secrets: .*on' 'audit-log: .*on' 'profiling: .*off' 'maxPods: .*200' 'rack: .*r1'; do grep -q "$text" site.yaml; done
    test -z "$(grep -w -e miner -e altered -e eve -e rogue site.yaml)"
    test -z "$(qb cluster show prod | grep 'On hold')"
    fails 0 ops qb alert channel list
    fails 0 30 qb backup schedule
    test -z "$(qb backup target list -o name)"
    test "$(qb admin list -o name | xargs)" = 'ana mira vera'
    qb audit verify"#;

fn alert_is(site: &mut Site, firing: bool) -> Result<()> {
    eventually(SOON, "the alert key-compromised changes", || {
        let alerts: Vec<Value> = site.get("/alerts")?;
        let fires =
            alerts.iter().any(|alert| alert["rule"] == "key-compromised" && alert["resolved"].is_null());
        ensure!(fires == firing, "{alerts:?}");
        Ok(())
    })
}

fn review(site: &Site, more: &[&str]) -> Result<Vec<Value>> {
    let report: Value =
        serde_json::from_str(&site.qb.ok(&[&["admin", "review", "-o", "json"], more].concat())?.stdout)?;
    ensure!(report["complete"] == true, "{report}");
    Ok(serde_json::from_value(report["changes"].clone())?)
}

fn stolen_key(site: &mut Site) -> Result<()> {
    waiting(site, 5)?;
    sham_folder(&site.dir.join("files"), 1_000)?;
    shell(site, THEFT)?;
    alert_is(site, true)?;
    let changes = review(site, &[])?;
    let items: Vec<&str> = changes.iter().filter_map(|change| change["item"].as_str()).collect();
    let expected = "admin/eve role/vera token/ node/rogue option/prod/audit-log option/prod/kubelet.maxPods addon/prod/miner \
        addon/prod/policies grant/prod/vera channel/ops target/loot schedule/daily label/node-1/by \
        option/prod/profiling order/node.rename";
    let missing =
        Vec::from_iter(expected.split(' ').filter(|name| !items.iter().any(|item| item.starts_with(name))));
    ensure!(
        missing.is_empty() && items.len() == expected.split(' ').count(),
        "missing {missing:?} in {items:?}"
    );
    let later = review(site, &["--from", &changes[0]["record"].to_string()])?;
    ensure!(later.len() == 2, "only eve and her label: {later:?}");
    shell(site, REVERT)?;
    alert_is(site, false)
}

#[test]
fn the_changes_of_a_stolen_key_are_listed_and_reverted() {
    let mut fixture = fresh(192).expect("a site starts");
    let result = stolen_key(&mut fixture.site);
    or_logs(&fixture, result);
}

fn offline_removal(linked: &mut Linked, door: &Door) -> Result<()> {
    let (site, id) = (&mut linked.site, linked.id);
    let (mira, ana, jon) = (site.founder()?, Signatory::fresh("ana")?, Signatory::fresh("jon")?);
    for (name, admin) in [("ana", &ana), ("jon", &jon)] {
        let keys = vec![NewKey { key: admin.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let add = Action::AdminAdd { admin: name.parse()?, name: name.into(), role: Role::Operator, keys };
        let added =
            door.post("/v1/sites/lyon/intents?wait=30s", &mira.sign(&mira.intent(id, &site.head()?, add)?)?)?;
        ensure!(added.text("state") == "done", "{}", added.json());
    }
    let relay = format!("relay:{}", linked.relay.url());
    eventually(SOON, "the relay knows the admins", || linked.relay.log_in(&jon))?;
    site.qb.ok(&["--door", &relay, "node", "label", "node-1", "rack=r1", "-y"])?;
    let (head, node) = (site.head()?, site.nodes()?[0].id.parse()?);
    site.kill();

    let queue = |envelope: Vec<u8>| {
        let answer = door.post("/v1/sites/lyon/intents?wait=0s", &envelope)?;
        ensure!(answer.text("state") == "held", "{}", answer.json());
        Ok(answer.text("digest"))
    };
    let mut labels = Vec::new();
    for admin in [&ana, &jon] {
        let label =
            Action::NodeLabel { node, labels: vec![Label { key: "by".into(), value: "removed".into() }] };
        labels.push(queue(admin.sign(&admin.intent(id, &head, label)?)?)?);
    }
    let remove = format!(
        "fails 5 'waits at the relay' qb --door {relay} admin remove ana --confirm ana --no-wait
        fails 0 'expires in 36[45] d' qb --door {relay} intent list -o json"
    );
    shell(site, &remove)?;
    // As `qb` would have signed it a month ago.
    let mut late =
        mira.intent(id, &head, Action::AdminRemove { admin: "jon".parse()?, reason: RevokeReason::Retired })?;
    late.issued_ms = Millis(now().0 - 30 * DAY_MS);
    (late.expires_ms, late.note) = (late.issued_ms.plus(DAY_MS), Some(UNTIL_DELIVERED.to_owned()));
    queue(mira.sign(&late)?)?;
    shell(site, &format!("qb --door {relay} alert list -o json | grep intent-undelivered"))?;

    site.start()?;
    eventually(SOON * 3, "the orders of the removed admins are refused", || {
        for digest in &labels {
            let view: Value = door.get(&format!("/v1/sites/lyon/intents/{digest}"))?;
            ensure!(view["detail"].as_str().is_some_and(|detail| detail.contains("unsigned")), "{view}");
        }
        Ok(())
    })?;
    eventually(SOON, "only the owner is left", || {
        shell(site, r#"test "$(qb admin list -o name)" = mira; qb audit verify"#)
    })
}

#[test]
fn admins_who_are_removed_while_the_site_is_offline_are_out() {
    let (mut linked, door) = Linked::founded(193, |_| {}).expect("a site starts");
    let result = offline_removal(&mut linked, &door);
    linked.or_logs(result);
}
