//! Secrets in an add-on: they reach the cluster and nothing else, also after the control plane was replaced.

use anyhow::{Result, anyhow};
use qb_tests::lab::{Host, Lab};

use crate::ready;
use crate::shell::{run, until};

/// `vault VALUE` writes a manifest with two Secrets, `said` runs a command and keeps its output for [`NOWHERE`], `is`
/// checks the add-on's state, and `has VALUE` the Secret's. A value is `$marker` and a number. The marker is put together
/// here, so that no trace of a script has it.
const TOOLS: &str = r#"set +x; marker=$(printf 'pw%s' 7c1d9e42b6)
    vault() { cat >/run/vault.yaml <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: vault}}
---
apiVersion: v1
kind: &k Secret
metadata: {name: db, namespace: vault}
stringData: {password: "$marker$1", "only-$1": x}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: plain, namespace: vault}, data: {a: b}}
- {apiVersion: v1, kind: Secret, metadata: {name: vault-shared, namespace: default}, stringData: {token: "$marker"}}
END
        echo 'clusters: {main: {addons: {vault: {file: vault.yaml}}}}' >/run/vault-site.yaml
    }
    said() { s=0; "$@" >/run/vault.last 2>&1 || s=$?; tee -a /run/vault.said </run/vault.last >&2; return $s; }
    is() { said qb cluster addon list main -o wide; grep -q "vault .*$1" /run/vault.last; }
    has() { test "$(k -n vault get secret db -o jsonpath='{.data.password}' | base64 -d)" = "$marker$1"; }
    keys() { ls /var/lib/qb/exec/clusters/main/secret-keys; }
"#;

const SET: &str = r#"rm -f /run/vault.said; vault 1
    k delete secret vault-shared --ignore-not-found; k create secret generic vault-shared --from-literal=theirs=1
    said qb cluster addon set main vault -f /run/vault.yaml --plan=full; grep -q '+ Secret vault/db (sealed)' /run/vault.last
    said qb cluster addon set main vault -f /run/vault.yaml -y"#;

/// The plan of a change has the same digest each time, and another computer's key does not recognize the values.
const CHANGE: &str = r#"said qb apply -f /run/vault-site.yaml -y; grep -q 'Nothing to do' /run/vault.last
    (export QB_SECRET_CHECK_KEY=0123456789abcdef0123456789abcdef; fails 2 'sealed again' qb apply -f /run/vault-site.yaml --plan)
    vault 2
    said qb apply -f /run/vault-site.yaml --plan=full || test $? = 2
    for n in 1 2; do qb apply -f /run/vault-site.yaml --plan -o json >/run/vault.plan$n || test $? = 2; done
    cmp /run/vault.plan1 /run/vault.plan2; cat /run/vault.plan1 >>/run/vault.said
    said qb apply -f /run/vault-site.yaml -y"#;

/// Prints the id of the newest key. Earlier ones may be for all members.
const KEY_ID: &str = "ls -t /var/lib/qb/exec/clusters/main/secret-keys | head -n 1 | grep .";

const CHANGED: &str = r#"has 2; is applied
    k -n vault get secret db -o jsonpath='{.data}' | grep -vq only-1
    k -n vault get secret db -o jsonpath='{.metadata}' | tee -a /run/vault.said | grep -vq last-applied"#;

/// The API server quotes the message of this policy, and so the value.
const REFUSED: &str = r#"k apply -f - <<END
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: vault}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [secrets]}]}
  validations: [{expression: "!('only-3' in object.data)", messageExpression: "'weak: ' + string(object.data.password)"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: vault}
spec: {policyName: vault, validationActions: [Deny], matchResources: {objectSelector: {matchLabels: {qb.addon: vault}}}}
END"#;

/// Looks for the marker as text and in base64: in what qb has stored, logged and printed.
const NOWHERE: &str = r#"printf '%s\n' "$marker" "$(printf %s "$marker" | base64)" >/run/vault.words
    journalctl --no-pager -o cat >/run/vault.journal
    if [ -f /run/vault.said ]; then
        qb audit export >/run/vault.audit; qb site export >>/run/vault.said
        qb cluster show main -o json >>/run/vault.said; k -n kube-system get configmaps -o json >>/run/vault.said
    fi
    # Intents are base64, inside records that may be base64 again.
    find /var/lib/qb/agent /var/lib/qb/exec /run/qb /root/.config/qb -type f -size -16M 2>/dev/null | grep -v /bin/ >/run/vault.files
    ls /run/vault.journal /run/vault.said /run/vault.audit >>/run/vault.files 2>/dev/null || true
    xargs -d '\n' cat </run/vault.files 2>/dev/null >/run/vault.0 || true
    decoded </run/vault.0 >/run/vault.1; decoded </run/vault.1 >/run/vault.2
    grep -aq 'kind: SealedSecrets' /run/vault.1
    if grep -aFf /run/vault.words /run/vault.0 /run/vault.1 /run/vault.2; then xargs -d '\n' grep -laFf /run/vault.words </run/vault.files; false; fi
    rm /run/vault.0 /run/vault.1 /run/vault.2 /run/vault.journal /run/vault.files /run/vault.words"#;

const REMOVED: &str = r#"fails 1 NotFound k get namespace vault; fails 1 NotFound k -n kube-system get configmap qb-addon-vault
    k get secret vault-shared -o jsonpath='{.data.theirs}' | grep -q ."#;

/// A flag such as `-n` makes an application of a small file.
const APPLICATION: &str =
    "k create secret generic safe --from-literal=a=b --dry-run=client -o yaml >/run/safe.yaml
    qb cluster addon set main safe -n default -f /run/safe.yaml -y";

fn with_tools(script: &str) -> String {
    format!("{TOOLS}{script}")
}

#[test]
fn a_secret_arrives_changes_and_goes_and_is_stored_nowhere_else() -> Result<()> {
    ready::on_machines("t-secrets", 2, |_, hosts| {
        let (first, worker) = (&hosts[0], &hosts[1]);
        let earlier = "qb cluster addon remove main vault -y || true; fails 1 NotFound k get namespace vault";
        until(first, "an earlier run has left nothing", earlier)?;
        run(first, "an add-on with Secrets", &with_tools(SET))?;
        until(first, "they are in the cluster", &with_tools("is applied; has 1"))?;
        run(first, "qb apply sends only a change", &with_tools(CHANGE))?;
        until(first, "the change is in the cluster", &with_tools(CHANGED))?;
        let id = first.shell(KEY_ID)?.stdout;
        let has_key = format!("test -e /var/lib/qb/exec/clusters/main/secret-keys/{}", id.trim());
        run(first, "the control plane has the key", &has_key)?;
        run(worker, "a worker does not", &format!("! {has_key}"))?;

        run(first, "a policy that quotes values", REFUSED)?;
        let patch = r#"fails 1 weak k -n vault patch secret db --dry-run=server -p '{"data": {"only-3": "", "password": "eA=="}}'"#;
        until(first, "it is in force", patch)?;
        run(
            first,
            "a Secret that it refuses",
            &with_tools("vault 3; said qb apply -f /run/vault-site.yaml -y"),
        )?;
        until(first, "the add-on names it", &with_tools("is 'failed.*cannot apply Secret vault/db'; has 2"))?;
        run(
            first,
            "the policy goes",
            "k delete validatingadmissionpolicy,validatingadmissionpolicybinding vault",
        )?;

        run(first, "the add-on is removed", &with_tools("said qb cluster addon remove main vault -y"))?;
        until(first, "only what it created has gone", REMOVED)?;
        for host in [first, worker] {
            run(host, "no value is stored or printed", &with_tools(NOWHERE))?;
        }
        run(first, "nothing is left", "k delete secret vault-shared; rm -f /run/vault*")
    })
}

#[test]
fn a_new_control_plane_gets_the_keys_from_the_old_one() -> Result<()> {
    let lab = Lab::create("t-secret-keys")?;
    let hosts = crate::ready::pool(&lab, 3)?;
    replace_control_plane(&hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}

fn replace_control_plane(hosts: &[Host]) -> Result<()> {
    let [old, new @ ..] = hosts else { unreachable!("three hosts") };
    run(old, "Secrets that are sealed to h1", &with_tools(SET))?;
    until(old, "they are in the cluster", &with_tools("is applied; has 1"))?;
    run(old, "an application with a Secret", APPLICATION)?;
    until(old, "all machines are in the pool", "qb cluster attach main -n 2 --control-planes 1 --plan")?;
    run(
        old,
        "two more control plane nodes",
        "qb node authorize h2 h3 -y; qb cluster attach main --control-plane h2,h3 --ignore HOST-DISK-SLOW -y",
    )?;
    for host in new {
        run(host, "it has had the key since it joined", &with_tools("keys | grep -xE '[A-Za-z0-9_-]{43}'"))?;
    }
    run(old, "h1 leaves with its keys", &with_tools("qb cluster detach main h1 -y; test -z \"$(keys)\""))?;
    let again = |what: &str| new.iter().try_for_each(|host| run(host, what, "systemctl restart qb-agent"));
    run(&new[0], "the Secret is deleted by hand", "k -n vault delete secret db")?;
    again("the agents check the add-on")?;
    until(&new[0], "a new node applies it again", &with_tools("has 1"))?;

    for host in new {
        run(host, "every key is lost", "rm -r /var/lib/qb/exec/clusters/main/secret-keys")?;
    }
    again("the agents look for it")?;
    until(
        old,
        "the add-on says so",
        &with_tools("is 'failed.*no control plane node can open.*set it again'"),
    )?;
    run(old, "the same file is sealed again", &with_tools("said qb apply -f /run/vault-site.yaml -y"))?;
    until(old, "the add-on is applied", &with_tools("is applied"))?;
    until(old, "the application has failed, too", "qb cluster addon list main | grep 'safe .*failed'")?;
    run(old, "its command seals it again", "qb cluster addon set main safe -n default -f /run/safe.yaml -y")
}
