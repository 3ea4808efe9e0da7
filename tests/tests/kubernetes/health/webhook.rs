//! An attach while a dead admission webhook refuses the new node's kube-proxy.

use anyhow::Result;
use qb_tests::lab::Host;

use super::{diagnose, run_all};
use crate::events::wait_healthy;
use crate::shell::{run, until};

/// Defines `dead_webhook GROUP RESOURCE`, which registers a webhook that nothing serves for new objects of that resource.
pub(super) const REGISTER: &str = r#"dead_webhook() {
    printf '{"apiVersion":"admissionregistration.k8s.io/v1","kind":"ValidatingWebhookConfiguration",
        "metadata":{"name":"dead.example.com"},"webhooks":[{"name":"dead.example.com","admissionReviewVersions":["v1"],
        "sideEffects":"None","clientConfig":{"service":{"namespace":"default","name":"absent"}},
        "rules":[{"apiGroups":["%s"],"apiVersions":["v1"],"operations":["CREATE"],"resources":["%s"]}]}]}' "$1" "$2" |
        k create -f -
}
"#;
const ATTACH: &str = "qb cluster attach main h2 --control-planes 1";

/// Expects that the attach waits until the webhook is gone. Afterwards h2 is in the pool again.
pub(super) fn attach_with_dead_webhook(hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    until(first, "h2 is in the pool", &format!("{ATTACH} --plan"))?;
    run_all(hosts, &[(1, "dead_webhook '' pods")])?;
    let attach = format!(
        "systemd-run --unit=attach -E HOME=/root sh -c '{ATTACH} -y >/tmp/attach.log 2>&1 && touch /tmp/attached'"
    );
    run(first, "an attach begins", &attach)?;
    until(
        first,
        "the webhook is named",
        "cat /tmp/attach.log; qb cluster health main | grep dead.example.com",
    )?;
    diagnose(hosts, "describe daemonset", &["FailedCreate", "dead.example.com"])?;
    run(first, "the attach still waits", "cat /tmp/attach.log; systemctl is-active attach")?;
    // Only the webhook's owner can decide whether to repair or delete it.
    run(first, "it is deleted", "k delete validatingwebhookconfiguration dead.example.com")?;
    until(first, "the attach ends", "cat /tmp/attach.log; test -e /tmp/attached")?;
    run(
        first,
        "h2 has kube-proxy",
        "grep 'main is ready' /tmp/attach.log
        k -n kube-system get pods -l k8s-app=kube-proxy --field-selector spec.nodeName=h2 | grep Running",
    )?;
    wait_healthy(first)?;
    run(first, "h2 leaves", "qb cluster detach main h2 -y")?;
    wait_healthy(first)
}
