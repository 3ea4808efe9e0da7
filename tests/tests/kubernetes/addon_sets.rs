//! How add-ons of the catalogue get into a cluster: a set of one's own, and the publishers' manifests with images that
//! stand in for theirs.

use anyhow::{Result, anyhow};
use qb_drivers::addon_sets::CATALOGUE;
use qb_tests::kubernetes::AddonMirror;
use qb_tests::lab::{Host, Lab};

use super::shell::{run, until};

/// A pod on each node, a kind of its own, and an object of that kind with addresses.
const OWN: &str = r#"meaning = "a test"
stepwise = true
release = [
    { version = "1.0.0", kubernetes = "1.20-", images = ["shop.example/till:v1.0.0"] },
    { version = "1.1.0", kubernetes = "1.20-", images = ["shop.example/till:v1.1.0"] },
    { version = "2.0.0", kubernetes = "1.99-", images = ["shop.example/till:v2.0.0"] },
]
option = [{ name = "addresses", meaning = "its addresses", form = "addresses" }]

[[objects]]
yaml = """
- {apiVersion: shop.example/v1, kind: Counter, metadata: {name: front, namespace: default}, spec: {addresses: "{{addresses}}"}}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: counters.shop.example}
  spec: {group: shop.example, scope: Namespaced, names: {plural: counters, kind: Counter}, versions: [
    {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: till, namespace: default}
  spec: {selector: {matchLabels: {app: till}}, template: {metadata: {labels: {app: till}},
    spec: {containers: [{name: till, image: "shop.example/till:v{{version}}", imagePullPolicy: Always}]}}}
"""
"#;

/// What scripts can use on any node: `pinned` succeeds if the kubelet may not delete an image.
const PINNED: &str = r#"pinned() { /var/lib/qb/exec/clusters/main/current/bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io \
    images list "name==$1" | grep -q pinned=pinned; }
"#;

/// The life of a set from a catalogue of one's own, on a cluster of two machines.
pub(super) fn of_ones_own(lab: &Lab, first: &Host, second: &Host) -> Result<()> {
    let mirror = AddonMirror::start(lab, first, &[], &[("till", OWN)])?;
    let flags = &mirror.flags;
    let script = format!(
        r#"put() {{ qb cluster addon set main till "$@" -y; }}
        fails 2 'addresses is missing' put {flags}
        fails 3 'is for Kubernetes 1.99 and newer' put addresses=10.77.0.200 --version 2.0.0 {flags}
        put addresses=10.77.0.200 --plan=full {flags} | grep -q 10.77.0.200-10.77.0.200; test -z "$(qb bundle list | grep till)"
        fails 1 '10.77.0.2 is not free: node h2' put addresses=10.77.0.2 --version 1.0.0 {flags}
        # The site has its bundle now, so nothing else is needed.
        fails 1 '10.77.0.254 is not free: the machine' put addresses=10.77.0.250-10.77.0.254
        fails 1 NotFound k get daemonset till
        put addresses=10.77.0.200/31
        test "$(k get counter front -o jsonpath={{.spec.addresses[0]}})" = 10.77.0.200-10.77.0.201
        test $(k get daemonset till -o jsonpath={{.status.numberReady}}) = 2
        qb site export >/tmp/site.yaml; grep -q 'version: .\?1.0.0' /tmp/site.yaml; qb apply -f /tmp/site.yaml --plan; rm /tmp/site.yaml
        qb cluster addon upgrade main {flags} -y; qb cluster addon list main | grep 'applied .* 1.1.0 .*addresses=10.77.0.200-'
        test -z "$(k get events -o name --field-selector reason=Pulling)"
        # The site itself refuses what does not fit, whoever words the intent.
        printf 'apiVersion: addons.qb.io/v1\nversion: 2.0.0\nbundle: %043d\nkubernetes: 1.99-\n' 0 >/tmp/choice
        fails 3 'is for Kubernetes 1.99 and newer' put -f /tmp/choice; rm /tmp/choice
        fails 3 'can only be upgraded' put --version 1.0.0"#
    );
    run(first, "an add-on of one's own", &script)?;
    second.shell(&format!("{PINNED}pinned shop.example/till:v1.1.0 && ! pinned shop.example/till:v1.0.0"))?;
    first.shell("qb cluster addon remove main till -y")?;
    until(
        first,
        "its objects are gone",
        "fails 1 NotFound k get daemonset till; fails 1 NotFound k get crd counters.shop.example",
    )?;
    let released = format!(
        "{PINNED}! pinned shop.example/till:v1.1.0 && ! test -e /var/lib/qb/exec/clusters/main/addons/till"
    );
    until(second, "its images are released", &released)?;
    of_a_manifest(first)?;
    first.shell("rm /tmp/said").map(drop)
}

/// Sets a manifest that names a namespace that exists, with a Job that Kubernetes deletes as soon as it has ended.
const MANIFEST: &str = r#"k create namespace theirs; k -n theirs create configmap orders
    cat >/tmp/shop.yaml <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: theirs}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: theirs}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: migrate, namespace: theirs}, spec: {ttlSecondsAfterFinished: 0, completions: 0,
  template: {spec: {restartPolicy: Never, containers: [{name: c, image: "$(image)"}]}}}}
END
    qb cluster addon set main shop -f /tmp/shop.yaml -y"#;

/// A Job does not run again, and a removal deletes only what the add-on created, as its plan says.
fn of_a_manifest(host: &Host) -> Result<()> {
    let (applied, no_job) = (
        "qb cluster addon list main | grep 'shop  *[^ ]* applied'",
        "fails 1 NotFound k -n theirs get job migrate",
    );
    run(host, "a manifest of one's own", MANIFEST)?;
    until(host, "its Job has run", &format!("set -e; {applied}; {no_job}"))?;
    let again = "k -n theirs delete configmap settings; qb cluster addon set main shop -f /tmp/shop.yaml -y; rm /tmp/shop.yaml";
    run(host, "the same manifest again", again)?;
    until(host, "it is applied again", &format!("set -e; k -n theirs get configmap settings; {applied}"))?;
    let once = "test $(k -n theirs get events --field-selector involvedObject.name=migrate \
        -o jsonpath='{.items[*].involvedObject.uid}' | xargs -rn1 | sort -u | wc -l) = 1";
    let remove = "fails 0 '- ConfigMap theirs/settings$' qb cluster addon remove main shop -y
        grep -q 'Namespace theirs stays: it existed before' /tmp/said";
    run(host, "its Job ran once, and the plan is the cluster's", &format!("{no_job}; {once}; {remove}"))?;
    until(host, "it is removed", "fails 1 NotFound k -n kube-system get configmap qb-addon-shop")?;
    run(
        host,
        "what existed before is left",
        "fails 1 NotFound k -n theirs get configmap settings; k -n theirs get configmap orders
        test $(k get namespace theirs -o jsonpath={.status.phase}) = Active; k delete namespace theirs --wait=false",
    )
}

/// Add-ons with files of a publisher, what else is typed, and what shows in the cluster that its values count.
const APPLIED: [(&str, &str, &str); 8] = [
    ("flannel", "", "k -n kube-flannel get configmap kube-flannel-cfg -o yaml | grep 10.8.0.0/16"),
    ("calico", "", "k -n kube-system get daemonset calico-node -o yaml | grep 'value: 10.8.0.0/16'"),
    (
        "cilium",
        "",
        "test $(k -n kube-system get configmap cilium-config -o jsonpath={.data.ipam}) = kubernetes",
    ),
    (
        "longhorn",
        "replicas=2",
        "k -n longhorn-system get configmap longhorn-storageclass -o yaml | grep 'numberOfReplicas: .\\?\"2'",
    ),
    (
        "nvidia",
        "",
        "k get runtimeclass nvidia; grep -q runtimes.nvidia /var/lib/qb/exec/clusters/main/config/containerd.toml",
    ),
    (
        "local-path",
        "path=/srv/v",
        "k -n local-path-storage get configmap local-path-config -o yaml | grep /srv/v",
    ),
    ("metallb", "addresses=10.77.0.200/30", "k get crd ipaddresspools.metallb.io"),
    (
        "metrics-server",
        "verify-kubelets=off",
        "k -n kube-system get deployment metrics-server -o yaml | grep -e --kubelet-insecure-tls",
    ),
];

fn story(host: &Host, mirror: &AddonMirror) -> Result<()> {
    let flags = &mirror.flags;
    let create = format!(
        r#"cp /bin/true /usr/sbin/iscsiadm; qb cluster delete main --confirm main
        qb cluster create main --pods 10.8.0.0/16 --cni Flannel {flags} -y; qb cluster set main nvidia-runtime=on -y
        qb cluster attach main h1 -y --no-wait || test $? = 5"#
    );
    run(host, "a cluster with Flannel", &create)?;
    until(
        host,
        "the node has its network for pods",
        "test $(k get node h1 -o jsonpath={.spec.podCIDR}) = 10.8.0.0/24",
    )?;
    for (name, values, shows) in APPLIED {
        run(host, name, &format!("qb cluster addon set main {name} {values} {flags} -y --no-wait"))?;
        let list = format!("qb cluster addon list main -o wide | grep -E '{name} +");
        // The state, not the message "its objects are being applied".
        until(host, "its objects are applied", &format!("{list}([^ ]+ (applied|failed)|.*pods ready)'"))?;
        run(
            host,
            "they have its values",
            &format!("{list}' | tee /dev/stderr | grep -v failed; {{ {shows}; }} >/dev/null"),
        )?;
        let removal = format!(
            "test -z \"$(k get events -A -o name --field-selector reason=Pulling)\"; qb cluster addon remove main {name} --confirm {name} -y"
        );
        host.shell(&format!("set -e; {}{removal}", super::shell::TOOLS))?;
        until(host, "it is gone", &format!("test -z \"$(qb cluster addon list main | grep {name})\""))?;
    }
    // Only the newest release that fits was applied; the edits must fit the files of all.
    // `company/real_charts.rs` applies Flux and cert-manager.
    for (name, text) in CATALOGUE.into_iter().filter(|(name, _)| !["flux", "cert-manager"].contains(name)) {
        let values = APPLIED.iter().find(|(own, ..)| *own == name).map_or("", |(_, values, _)| values);
        for release in qb_drivers::addon_sets::Set::parse(text).map_err(|why| anyhow!(why))?.releases {
            let plan = format!(
                "qb cluster addon set main {name} {values} --version {} --any-kubernetes {flags} --plan",
                release.version
            );
            host.shell(&format!("{plan} | grep -E 'Deployment/|DaemonSet/'"))?;
        }
    }
    Ok(())
}

#[test]
fn the_publishers_manifests_of_add_ons_are_applied() -> Result<()> {
    let lab = Lab::create("t-sets")?;
    let hosts = crate::ready::pool(&lab, 1)?;
    let mirror = AddonMirror::start(&lab, &hosts[0], &APPLIED.map(|(name, ..)| name), &[])?;
    if !mirror.has_manifests() {
        qb_tests::skipped(
            "QB_ADDONS names no folder with the publishers' files: only Traefik's objects, which are qb's own, are tried",
        );
        return run(
            &hosts[0],
            "Traefik",
            "qb cluster addon set main traefik --plan=full | qb kubectl main -- apply --dry-run=client -f -",
        );
    }
    story(&hosts[0], &mirror).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
