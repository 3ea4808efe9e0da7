//! Grants, backups, alerts, healing and maintenance come from a file, and go back into one.

use anyhow::Result;
use qb_tests::kubernetes::sham_folder;
use qb_tests::site::Site;

use super::people::shell;
use super::{fresh, or_logs, waiting};

const SCRIPT: &str = r#"
    qb node authorize node-1 -y
    qb bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb
    qb bundle trust acme "$(qb key export-public lyon-publisher)" -y; qb bundle push k8s.qbb
    qb key new eve --no-passphrase; qb admin add eve --role viewer --public-key "$(qb key export-public eve)" -y
    mkdir share; export HOOK=hush-hush
    cat >site.yaml <<END
clusters:
  prod: {version: 1.36, endpoints: [a.example], grants: {eve: view, eve/shop: edit}}
maintenance: {window: sun 2-5 UTC}
drains: {timeout: 10m}
healing: {budget: 2, replace_after: 1h}
backups:
  schedule: {every: 1h}
  targets: {nas: {address: $PWD/share, from: node-1}}
alerts:
  thresholds: {memory-low: {warning: 80}}
  channels:
    ops: {kind: webhook, url: "http://127.0.0.1:9/ops", secret_env: HOOK, from: node-1}
    plain: {kind: webhook, url: "http://127.0.0.1:9/plain", from: node-1}
END
    fails 2 'create prod .*--version=1.36.2' qb apply -f site.yaml --plan; cp said planned
    qb apply -f site.yaml -y --no-wait --expect $(sed -n 's/.*--expect //p' planned) >applied 2>&1 || { cat applied >&2; false; }
    unset HOOK; qb site export -o exported.yaml; cat exported.yaml >&2
    for file in site.yaml exported.yaml; do fails 0 'Nothing to do' qb apply -f $file --plan; done
    for text in eve/shop: 'replace_after: 1h' 'timeout: 10m' 'every: 1h' 'sun 2-5' file:/// memory-low; do grep -q "$text" exported.yaml; done
    test "$(grep secret_env exported.yaml | xargs)" = 'secret_env: CHANNEL_OPS_SECRET'
    test -z "$(grep -l hush planned applied exported.yaml)"
    sed s,/ops,/other, exported.yaml >changed.yaml
    fails 1 'changed.yaml line [0-9]*: The variable CHANNEL_OPS_SECRET' qb apply -f changed.yaml --plan
    echo 'clusters: {prod: {endpoints: [b.example]}}' >more.yaml; qb apply -f more.yaml -y
    for file in more.yaml site.yaml; do fails 0 'Nothing to do' qb apply -f $file --plan; done
    qb cluster endpoint add prod c.example:443 -y; qb cluster endpoint remove prod b.example -y
    test "$(qb cluster endpoint list prod -o name | xargs)" = 'a.example:6443 c.example:443'
    printf 'site: lyon\nclusters:\n  shop:\n    driver: rehearsal\n    version: 1.35\n' >minor.yaml
    fails 1 'minor.yaml line 5: There is no bundle of rehearsal 1.35' qb apply -f minor.yaml --plan
    qb bundle build --driver rehearsal --version 1.35.0 -o 0.qbb; qb bundle build --driver rehearsal --version 1.35.4 -o 4.qbb
    qb bundle push 4.qbb; qb bundle push 0.qbb; fails 2 version=1.35.4 qb apply -f minor.yaml --plan"#;

fn settings(site: &mut Site) -> Result<()> {
    waiting(site, 5)?;
    sham_folder(&site.dir.join("files"), 1_000)?;
    shell(site, SCRIPT)
}

#[test]
fn settings_come_from_a_file() {
    let mut fixture = fresh(59).expect("a site starts");
    let result = settings(&mut fixture.site);
    or_logs(&fixture, result);
}
