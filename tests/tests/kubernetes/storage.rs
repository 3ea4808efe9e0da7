//! A claim works after `qb up`, with the real provisioner from `QB_ADDONS`.

use anyhow::{Result, anyhow};
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::AddonMirror;
use qb_tests::lab::{Host, Kind, Lab};

use super::shell::{run, until};
use super::up;

/// Functions for the scripts: `claim NAME`, and `writes NAME`, which has a pod without root write to that claim.
const CLAIMS: &str = r#"claim() {
        echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "'$1'"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}' | k apply -f -
    }
    writes() {
        k run $1 --image=$(image) --overrides='{"spec": {"terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 1000},
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "'$1'"}}], "containers": [{"name": "c", "image": "'$(image)'",
            "command": ["sh", "-c", "echo kept >/v/file; exec busybox sleep 3600"], "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            "readinessProbe": {"exec": {"command": ["busybox", "cat", "/v/file"]}, "periodSeconds": 1}}]}}'
        k wait pod/$1 --for=condition=Ready --timeout=200s
    }
    "#;

const YIELDS: &str = r#"echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "nfs.example/nfs",
        "metadata": {"name": "nfs", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}' | k apply -f -
    claim theirs; k get pvc theirs -o jsonpath={.spec.storageClassName} | grep -x nfs
    # A new agent applies its add-ons at once, and not after ten minutes.
    systemctl restart qb-agent"#;

fn story(lab: &Lab, host: &Host) -> Result<()> {
    let addons = AddonMirror::start(lab, host, &["local-path"], &[])?;
    up::install(host, &Packages::find()?, &["qb-agent", "qb"])?;
    let mirror = up::mirror(lab, host)?;
    let of_addons = addons.flags.split(' ').nth(1).unwrap_or_default();
    let mirrors = [
        ("files.example", format!("{}/files.example", mirror.url)),
        ("registry.k8s.io", format!("{}/registry.k8s.io", mirror.url)),
        ("docker.io", format!("{of_addons}/docker.io")),
        ("raw.githubusercontent.com", format!("{of_addons}/raw.githubusercontent.com")),
    ];
    let mirrors = mirrors.map(|(host, url)| format!("{host:?} = {url:?}\n")).concat();
    host.write_file("/root/mirrors.toml", mirrors.as_bytes(), 0o644)?;
    let from = "--mirrors /root/mirrors.toml --catalogue /root/catalogue";
    let script = |what: &str, script: &str| run(host, what, &format!("{CLAIMS}{script}"));

    script(
        "a bundle with storage",
        &format!(
            "qb key new builder --kind publisher --no-passphrase
            qb bundle build --version {} {from} --with-storage --publisher builder -o /root/k.qbb; rm -r /root/.config/qb",
            mirror.version
        ),
    )?;
    script(
        "a cluster from the file",
        r#"qb up --bundle /root/k.qbb -y -o json >/tmp/up; grep '"storage": *true' /tmp/up"#,
    )?;
    script(
        "a claim works",
        "claim data; writes data; k get pv -o jsonpath={..local.path} | grep /opt/local-path-provisioner/",
    )?;
    script("a default of the user's", YIELDS)?;
    until(host, "ours yields", "test \"$(k get storageclass | grep -F '(default)' | cut -d' ' -f1)\" = nfs")?;
    let down = "qb down --confirm h1 2>/tmp/said || { cat /tmp/said; false; }";
    script(
        "the files outlive the cluster",
        &format!(
            r#"{down}; grep -x kept /opt/local-path-provisioner/*_default_data/file
            sh -c "$(sed -n 's/.*To delete them: sudo //p' /tmp/said)"; test -z "$(ls /opt/local-path-provisioner)""#
        ),
    )?;

    script(
        "a cluster from mirrors",
        &format!("qb up {from} -y >/dev/null; claim data; writes data; {down}"),
    )?;
    script(
        "a cluster without storage stays so",
        r#"qb up --bundle /root/k.qbb --no-storage -y >/dev/null; qb up --bundle /root/k.qbb -y -o json | grep '"storage": *false'
        test -z "$(k get storageclass -o name)""#,
    )
}

#[test]
fn one_command_makes_a_cluster_whose_claims_work() -> Result<()> {
    if !AddonMirror::provides("local-path-provisioner") {
        qb_tests::skipped(
            "QB_ADDONS has no programs/local-path-provisioner: claims after `qb up` are not tried",
        );
        return Ok(());
    }
    let lab = Lab::create("t-storage")?;
    let host = lab.boot([1], &Kind::kubernetes())?.remove(0);
    story(&lab, &host).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
