//! Orders that delete what qb otherwise keeps: choices for drains, copies of backups, and named objects of add-ons.

use anyhow::{Context as _, Result};
use qb_tests::lab::{Host, Lab};

use super::drains::with_apps;
use super::shell::{run, until};

type Stage = fn(&Lab, &[Host]) -> Result<()>;

pub(super) const STAGES: &[(&str, Stage)] = &[
    ("choices-timeout", timeout),
    ("choices-detach", detach),
    ("backup-names", backup_names),
    ("choices-backup", backup),
    ("choices-addon", addon),
];

/// `bare` makes a pod without a controller on h2, and `halt` ends all orders for maintenance.
const HELPERS: &str = r#"bare() { k run bare --image="$(image)" --overrides='{"spec": {"nodeName": "h2"}}' --command -- \
            sh -c 'trap exit TERM; busybox sleep 86400 & wait'; k wait pod/bare --for=condition=Ready --timeout=200s; }
    halt() { for m in $(qb node maintenance | grep -oE '^m[0-9]+' | sort -u); do qb node halt $m -y; done; }
"#;

fn script(text: &str) -> String {
    with_apps(&format!("{HELPERS}{text}"))
}

/// The time limit comes from the policy, the other choices from flags.
fn timeout(_: &Lab, hosts: &[Host]) -> Result<()> {
    let undone = r#"qb node drain-policy --timeout 5s -y; qb node drain-policy | grep -E 'timeout +5s'
        app guarded ''; k scale deployment guarded --replicas=2; k rollout status deployment/guarded --timeout=200s
        k create pdb guarded --selector=app=guarded --min-available=1
        k wait pdb/guarded --for=jsonpath={.status.disruptionsAllowed}=1
        fails 1 'held for 5 s by .*default/guarded-.*--on-timeout delete' qb node drain h2 -y
        test -z "$(cordon)"; halt"#;
    run(&hosts[0], "a drain is undone at its timeout", &script(undone))?;
    let deleted = r#"bare; qb node drain h2 --force --on-timeout delete -y; fails 1 NotFound k get pod bare
        test -z "$(k get pod -l app=guarded --field-selector spec.nodeName=h2,status.phase=Running -o name)"
        k delete pdb/guarded deployment/guarded; qb node uncordon h2 -y; halt; qb node drain-policy --reset -y"#;
    run(&hosts[0], "or deletes its pods", &script(deleted))
}

/// The policy unblocks one pod of a detach that waits, and the command of its message the other.
fn detach(_: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    let order = "app scratch '' '{name: tmp, emptyDir: {}}'; bare; qb cluster detach main h2 -y --no-wait";
    run(first, "a detach is ordered", &script(order))?;
    let both =
        "qb cluster show main | grep 'default/bare has no controller.*default/scratch-.* uses an emptyDir'";
    until(first, "both pods block it", both)?;
    run(first, "a policy", "qb node drain-policy --force -y")?;
    let one = "qb cluster show main | grep 'cannot drain h2: [^;]* uses an emptyDir volume'";
    until(first, "the policy counts", one)?;
    let remedy = "remedy=$(qb cluster show main | grep -om1 'qb cluster detach main h2 --delete-emptydir-data --force')
        k get pod bare; qb node drain-policy --reset -y; $remedy -y
        fails 1 NotFound k get pod bare; fails 1 NotFound k get node h2; k delete deployment scratch";
    run(first, "the remedy", remedy)?;
    run(
        first,
        "the node joins again",
        "qb cluster attach main h2 --control-planes 1 -y; k wait node/h2 --for=condition=Ready --timeout=200s",
    )
}

/// Takes a backup, waits for its copies on all machines, and returns their digest.
fn copied(first: &Host) -> Result<String> {
    let newest = r#"newest() { qb backup list main -o json | grep -o '"digest": *"[^"]*' | head -1 | cut -d'"' -f4; };"#;
    let before = first.shell(&format!("{newest} newest"))?;
    run(first, "a backup", "qb cluster backup main -y")?;
    let everywhere = format!(
        r#"{newest} test "$(newest)" != '{}'; qb backup list main --no-headers | head -1 | grep 'h1.*h2.*h3'"#,
        before.stdout.trim()
    );
    until(first, "it is copied", &everywhere)?;
    Ok(first.shell(&format!("{newest} newest"))?.stdout.trim().to_owned())
}

/// Both lists print the same id, and a restore finds that backup by each of its names.
fn backup_names(_: &Lab, hosts: &[Host]) -> Result<()> {
    let copy = copied(&hosts[0])?;
    let shown = hosts[0].shell("qb cluster show main -o json")?.json()?;
    let snapshot = shown["members"][0]["upkeep"]["backups"][0]["digest"].as_str().context("no backup")?;
    let script = format!(
        r#"id=$(qb backup list main --no-headers | grep -owE '[0-9a-f]{{8}}' | head -1); qb cluster show main | grep -w $id
        for name in $id {copy} {snapshot} latest $(date -u +%FT%TZ); do
            fails 0 "Backup $id was taken" qb cluster restore main $name --plan
        done"#
    );
    run(&hosts[0], "a restore accepts each name", &script)
}

fn backup(_: &Lab, hosts: &[Host]) -> Result<()> {
    let (older, newest) = (copied(&hosts[0])?, copied(&hosts[0])?);
    let delete = "id=$(qb backup list main --no-headers | grep -oE '[0-9a-f]{8}' | head -1)
        fails 2 \"--confirm $id\" qb backup delete latest --cluster main -y
        qb backup delete $id --confirm $id; fails 1 'no copy of' qb backup delete $id --confirm $id";
    run(&hosts[0], "the newest copy is deleted", delete)?;
    for host in hosts {
        host.shell(&format!("cd /var/lib/qb/agent/blobs; test -e ./{older}.qbb; test ! -e ./{newest}.qbb"))?;
    }
    Ok(())
}

fn addon(_: &Lab, hosts: &[Host]) -> Result<()> {
    let set = r#"k create namespace named-old
        size='accessModes: [ReadWriteOnce], storageClassName: none'
        cat >/tmp/named.yaml <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: named-old}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: named-new}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: named}, spec: {$size, capacity: {storage: 1Mi}, hostPath: {path: /srv/named}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: named}, spec: {$size, resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: notes.example.com}, spec: {group: example.com,
  scope: Cluster, names: {kind: Note, plural: notes}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}
END
        qb cluster addon set main named -f /tmp/named.yaml -y"#;
    run(&hosts[0], "an add-on", set)?;
    let applied = r#"qb cluster addon list main | grep 'named  *[^ ]* applied'; k get pvc named | grep Bound
        echo '{"apiVersion": "example.com/v1", "kind": "Note", "metadata": {"name": "theirs"}}' | k apply -f -"#;
    until(&hosts[0], "it is applied", applied)?;
    let remove = "k -n named-new create configmap theirs
        qb cluster addon remove main named --confirm named \
            --delete ns/named-old,ns/named-new,pvc/default/named,crd/notes.example.com >/tmp/plan 2>&1; cat /tmp/plan
        grep 'ConfigMap theirs .*with Namespace named-new' /tmp/plan; grep 'Note theirs .*with Custom' /tmp/plan
        grep 'named-old stays: it existed before' /tmp/plan; grep 'stays: .*--delete pv/named' /tmp/plan";
    run(&hosts[0], "its removal names objects", remove)?;
    let gone =
        "for one in ns/named-new pvc/named crd/notes.example.com; do fails 1 NotFound k get $one; done";
    until(&hosts[0], "they are gone", gone)?;
    run(&hosts[0], "the others stay", "k get ns named-old | grep Active; k delete ns/named-old pv/named")
}
