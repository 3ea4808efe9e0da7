//! Orders for many sites that change the trust log, or that a site must check itself.

use qb_tests::kubernetes::sham_folder;
use qb_tests::relay::Relay;

use super::Fleet;

#[test]
fn policy_and_further_relays_take_one_order_each() {
    Fleet::test(132, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let dir = fleet.dir.join("second");
        std::fs::create_dir(&dir)?;
        let second = Relay::open(&dir, 19_399, &fleet.binaries)?;
        let (url, key) = (second.url(), second.key);
        fleet.shell(&format!(
            r#"qb --site lyon policy set --cosigned node.revoke -y
            qb policy set --browser-actions none --all-sites -y
            fails 0 'browser actions  none' qb --site lyon policy show; grep node.revoke said
            fails 0 'Registered 1 of 1' qb relay add {url} --relay-key={key} --org acme --all-sites -y
            fails 2 'own relay' qb relay remove --all-sites --confirm acme/relay -y -- "$RELAY_KEY"
            qb relay remove --all-sites --confirm acme/relay -y -- {key}
            test "$(qb --site lyon relay list -o name | wc -l)" = 1"#
        ))
    });
}

#[test]
fn a_site_refuses_an_option_that_its_kubernetes_lacks() {
    Fleet::test(134, |fleet| {
        fleet.join("lyon", 1, &[])?;
        sham_folder(&fleet.dir.join("files"), 1 << 20)?;
        fleet.shell(
            "qb --site lyon bundle build --driver kubeadm --version 1.24.9 --from files --allow-missing-images -o old.qbb
            qb cluster create prod --bundle old.qbb --all-sites -y --wait=60s
            # While an order is open there, qb does not judge by the report, and the site itself refuses.
            qb node label absent a=b --all-sites -y --no-wait
            fails 1 'needs Kubernetes' qb cluster set prod pod-security=baseline --all-sites -y
            qb cluster set prod encrypt-secrets=on --rotate-key --all-sites -y
            fails 0 'secrets-key  *2' qb --site lyon cluster options prod",
        )
    });
}

#[test]
fn the_first_backup_schedule_of_a_site_warns_of_deletions() {
    Fleet::test(139, |fleet| {
        fleet.found("lyon", 1)?;
        fleet.shell(
            "fails 0 'kept every backup' qb --site lyon backup schedule --daily 90 -y
            qb --site lyon backup schedule --daily 91 -y >said 2>&1
            if grep 'kept every backup' said; then exit 1; fi",
        )
    });
}

#[test]
fn registries_groups_and_a_release_take_one_order_each() {
    Fleet::test(175, |fleet| {
        fleet.join("lyon", 1, &[])?;
        sham_folder(&fleet.dir.join("files"), 1_000)?;
        fleet.shell(
            r#"qb --site lyon bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb
            all() { qb cluster "$@" --all-sites -y --wait=60s; }
            listed() { qb --site lyon cluster $1 list prod -o json; }
            all create prod --bundle k8s.qbb
            all registry set prod docker.io --mirror https://harbor.example/v2/hub
            echo 'mirrors: {quay.example: {endpoint: [m.example/v2/quay]}}' >registries.yaml
            all registry import prod registries.yaml; listed registry | grep harbor.example/v2/hub
            all registry remove prod docker.io
            fails 0 m.example/v2/quay listed registry; test -z "$(grep harbor said)"
            all group set prod gpu --selector kind=gpu --taint gpu:NoSchedule; listed group | grep gpu:NoSchedule
            all group remove prod gpu; test -z "$(listed group | grep gpu)"
            fails 2 'confirm acme/prod' all release prod
            fails 1 'runs no Kubernetes' all release prod --confirm acme/prod"#,
        )
    });
}

#[test]
fn a_login_goes_only_to_sites_with_a_control_plane_to_seal_it_to() {
    Fleet::test(176, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.shell(
            "qb --site lyon cluster create till --driver rehearsal -y; qb --site lyon cluster attach till -n 1 -y
            echo invented >password",
        )?;
        let set = "qb cluster registry set till m.example --user robot --password-file password --all-sites";
        fleet.soon(&format!("{set} --plan"))?;
        // The site takes its sealed part, and then finds that a rehearsal pulls no images.
        fleet.shell(&format!(
            "fails 1 '(nice). The order leaves them out' {set} -y --wait=60s
            grep 'lyon.*does not run Kubernetes' said"
        ))
    });
}

#[test]
fn a_plan_names_the_sites_that_lack_the_cluster_and_a_later_order_ends_a_failure() {
    Fleet::test(178, |fleet| {
        fleet.join("lyon", 1, &["town=lyon"])?;
        fleet.join("nice", 1, &["town=nice"])?;
        sham_folder(&fleet.dir.join("files"), 1_000)?;
        fleet.shell(
            "qb --site lyon bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb
            qb cluster create shop --bundle k8s.qbb --sites town=lyon -y --wait=60s",
        )?;
        fleet.soon("fails 0 'lack of the cluster shop at 1 site (nice)' qb node update --cluster shop --all-sites --plan")?;
        fleet.shell(
            "fails 1 'one of their clusters: shop' qb cluster attach shpo -n 1 --all-sites --plan
            set='qb cluster set shop audit-log=on --all-sites'
            fails 1 'did not succeed at nice' $set -y --wait=60s
            qb cluster create shop --bundle k8s.qbb --sites town=nice -y --wait=60s
            qb cluster set shop image-cleanup=on --all-sites -y --wait=60s
            fails 0 '\"fleet-order\"' qb fleet status -o json
            $set -y --wait=60s
            qb fleet status -o json >status; fails 1 ^0$ grep -c '\"fleet-order\"' status",
        )
    });
}
