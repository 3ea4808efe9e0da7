//! What a step can do, what can be in its way, and how a seed chooses.

use std::ops::Range;

use sha2::{Digest as _, Sha256};

/// What scripts can use besides `TOOLS` and `$step`, a number that differs by step and seed. `order` waits long enough for
/// an order to meet its obstacle. `addon` prints a manifest that also names a namespace and a ConfigMap of others.
/// `spread` succeeds once each worker has a ready replica: before 1.35, pods are unready after their kubelet restarts.
pub(crate) const FUNCTIONS: &str = r#"order() { qb "$@" -y --wait=15s; }
    idle() { qb node maintenance -o json >/tmp/tasks; if grep -E '"state": "(waiting|draining|rebooting|returning)"' /tmp/tasks; then return 1; fi; }
    settled() { idle; test $(k get nodes | grep -c ' Ready ') = 3; qb cluster health main
        k rollout status deployment/web --timeout=1s; k -n shop rollout status statefulset/ledger --timeout=1s; }
    spread() { k uncordon h2 h3; k rollout status deployment/web --timeout=1s
        set -- $(k get pod -l app=web -o 'jsonpath={.items[*].spec.nodeName} {.items[0].metadata.name}'); test $# = 3
        test $1 != $2 || { k cordon $1; k delete pod $3; return 1; }; }
    addon() { cat <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: shared, namespace: shop}, data: {a: "1"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: extra-$step, namespace: shop}}
END
    }
"#;

/// The order that is given while each action is under way, and the check that it is done. It restarts the only API server, which
/// every drain needs.
pub(super) const BESIDE: (&str, &str) = (
    "qb cluster set main api-server.max-requests-inflight=$((401 + step)) -y --no-wait",
    "pgrep -a -x kube-apiserver | grep -w -- --max-requests-inflight=$((401 + step))",
);

/// An order to qb, or something that people do by hand.
pub(super) struct Action {
    pub name: &'static str,
    /// Each is awaited on h1 before the obstacle is placed.
    pub prepare: &'static [&'static str],
    /// Index of the host on which it starts.
    pub host: usize,
    /// Runs while the obstacle is in place.
    pub start: &'static str,
    /// Each is awaited on h1 after the obstacle has gone. Together they return the cluster to three schedulable nodes.
    pub then: &'static [&'static str],
}

pub(super) const ACTIONS: &[Action] = &[
    Action {
        name: "drain of the ledger's node",
        prepare: &[], host: 0,
        start: "order node drain h2",
        then: &["idle; k get node h2 | grep SchedulingDisabled; k -n shop get pod ledger-0 | grep Pending", "order node uncordon h2"],
    },
    Action {
        name: "reboot of the ledger's node",
        prepare: &[], host: 0,
        start: "k get node h2 -o jsonpath={..bootID} >/root/boot; order node reboot h2",
        then: &["test $(k get node h2 -o jsonpath={..bootID}) != $(cat /root/boot)"],
    },
    Action {
        name: "detach and attach",
        prepare: &[], host: 0,
        start: "order cluster detach main h3 --delete-emptydir-data",
        then: &["fails 1 NotFound k get node h3; qb node list | grep -E 'h3 .*pool'", "order cluster attach main h3 || test $? = 5"],
    },
    Action {
        name: "removal of an add-on that names objects of others",
        prepare: &["addon >/root/extra.yaml; order cluster addon set main extra -f /root/extra.yaml", "k -n shop get configmap extra-$step"],
        host: 0,
        start: "order cluster addon remove main extra --confirm extra",
        then: &["fails 1 NotFound k -n shop get configmap extra-$step"],
    },
    Action {
        name: "an option of the kubelets",
        prepare: &["spread"], host: 0,
        start: "order cluster set main kubelet.maxPods=$((120 + step % 100))",
        then: &["test $(k get nodes -o jsonpath={..capacity.pods} | grep -ow $((120 + step % 100)) | wc -l) = 3"],
    },
    Action {
        name: "an option of the API server beside a stray manifest",
        prepare: &[], host: 0,
        start: "cp /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/manifests/kube-apiserver.yaml.bak
            order cluster set main api-server.event-ttl=$((1 + step % 100))h",
        then: &[
            "rm -f /etc/kubernetes/manifests/kube-apiserver.yaml.bak",
            "pgrep -a -x kube-apiserver | grep -- --event-ttl=$((1 + step % 100))h",
        ],
    },
    Action {
        name: "backup and restore",
        prepare: &[], host: 0,
        start: "qb cluster backup main -y; k -n kube-public create configmap later-$step; order cluster restore main latest --confirm main",
        then: &["fails 1 NotFound k -n kube-public get configmap later-$step"],
    },
    Action {
        name: "a label",
        prepare: &[], host: 0,
        start: "order cluster label main h3 step=$step",
        then: &["k get node -l step=$step | grep h3"],
    },
    Action {
        name: "kubectl delete node",
        prepare: &[], host: 0,
        // Kubernetes itself takes the pods of a deleted node out of their Services, so people drain it first.
        start: "k drain h3 --ignore-daemonsets --delete-emptydir-data --timeout=$patience || { k uncordon h3; exit 1; }; k delete node h3",
        then: &["k get node h3; qb cluster health main; k uncordon h3"],
    },
    Action { name: "restart of a kubelet", prepare: &["spread"], host: 1, start: "systemctl restart kubelet", then: &[] },
    Action { name: "the leader's agent and executor are killed", prepare: &[], host: 0, start: "pkill -KILL -x 'qb-agent|qb-exec'", then: &[] },
    Action { name: "a rollout by hand", prepare: &[], host: 0, start: "k rollout restart deployment/web", then: &[] },
];

/// Something that is in an action's way for a while.
pub(super) struct Obstacle {
    pub name: &'static str,
    /// Indexes of the hosts on which both scripts run.
    pub hosts: Range<usize>,
    pub place: &'static str,
    pub remove: &'static str,
}

pub(super) const OBSTACLES: &[Obstacle] = &[
    Obstacle { name: "no obstacle", hosts: 0..0, place: "", remove: "" },
    Obstacle {
        name: "a dead webhook",
        hosts: 0..1,
        place: r#"echo '{"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "dead"},
            "webhooks": [{"name": "dead.qb.test", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": {"url": "https://127.0.0.1:1/"},
            "namespaceSelector": {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["default", "shop"]}]},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["pods", "pods/eviction", "configmaps"]}]}]}' | k apply -f -"#,
        remove: "k delete validatingwebhookconfiguration dead --ignore-not-found",
    },
    Obstacle {
        name: "a finalizer that hangs",
        hosts: 0..1,
        place: r#"k patch $(k get pod -l app=web -o name) -p '{"metadata": {"finalizers": ["qb.test/hangs"]}}'
            k -n shop patch pod/ledger-0 -p '{"metadata": {"finalizers": ["qb.test/hangs"]}}'"#,
        remove: r#"k patch $(k get pod -l app=web -o name) -p '{"metadata": {"finalizers": null}}'
            k -n shop patch pod/ledger-0 -p '{"metadata": {"finalizers": null}}'"#,
    },
    Obstacle {
        name: "an exhausted quota",
        hosts: 0..1,
        place: "for n in default shop; do k -n $n create quota none --hard=pods=0,configmaps=0 --dry-run=client -o json | k apply -f -; done",
        remove: "for n in default shop; do k -n $n delete quota none --ignore-not-found; done",
    },
    Obstacle {
        name: "a budget that allows nothing",
        hosts: 0..1,
        place: r#"k patch pdb web -p '{"spec": {"minAvailable": 2}}'"#,
        remove: r#"k patch pdb web -p '{"spec": {"minAvailable": 1}}'"#,
    },
    Obstacle {
        name: "a worker's agent stopped",
        // One only, so that a site of three voters keeps its majority.
        hosts: 1..2,
        place: "systemctl stop qb-agent qb-exec",
        remove: "systemctl start qb-exec qb-agent",
    },
];

/// Endless rounds, each of which has every item once, in an order that depends on the seed alone.
fn shuffled<T>(items: &'static [T], seed: u64) -> impl Iterator<Item = &'static T> {
    (0..u64::MAX).flat_map(move |round| {
        let mut order: Vec<usize> = (0..items.len()).collect();
        order.sort_by_key(|index| {
            Sha256::digest(format!("{seed} {round} {index} of {}", items.len())).to_vec()
        });
        order.into_iter().map(|index| &items[index])
    })
}

pub(super) fn sequence(seed: u64) -> impl Iterator<Item = (&'static Action, &'static Obstacle)> {
    shuffled(ACTIONS, seed).zip(shuffled(OBSTACLES, seed))
}
