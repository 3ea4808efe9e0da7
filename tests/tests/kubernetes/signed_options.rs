//! Nodes take their options from signed orders, whatever the ConfigMap says.

use anyhow::Result;
use qb_tests::lab::{Host, Lab};

use super::events::wait_healthy;
use super::shell::{run, until};

type Stage = fn(&Lab, &[Host]) -> Result<()>;

pub(super) const STAGES: &[(&str, Stage)] = &[("signed-options", signed_options)];

const ONLY_SIGNED: &str = "c=/var/lib/kubelet/config.yaml
    grep -x 'maxPods: 150' $c; grep -x 'containerLogMaxFiles: 7' $c; test $(grep -c 'podPidsLimit: 999' $c) = 0";

fn signed_options(_: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, worker) = (&hosts[0], &hosts[1]);
    let set = "qb cluster set main kubelet.maxPods=150 -y --no-wait; qb cluster set main kubelet.containerLogMaxFiles=7 -y";
    run(first, "two options, one order each", set)?;
    hosts.iter().try_for_each(|host| run(host, "both hold", ONLY_SIGNED))?;

    let forge = r#"k -n kube-system create configmap qb-options --dry-run=client -o yaml --from-literal=secrets=0 \
        --from-literal=published='{"options":{"kubelet.podPidsLimit":"999"},"managed":["kubelet.maxPods","kubelet.podPidsLimit"]}' \
        >/tmp/forged; k -n kube-system replace -f /tmp/forged"#;
    run(first, "the ConfigMap is forged", forge)?;
    // The repair of this edit shows that the executor has run a round with the forged ConfigMap.
    run(worker, "a field is edited", "sed -i 's/^maxPods: 150$/maxPods: 140/' /var/lib/kubelet/config.yaml")?;
    until(worker, "the signed value is back", "grep -x 'maxPods: 150' /var/lib/kubelet/config.yaml")?;
    run(
        first,
        "it is still forged",
        "k -n kube-system get configmap qb-options -o yaml | grep 'Limit.:.999'",
    )?;
    hosts.iter().try_for_each(|host| run(host, "nothing has changed", ONLY_SIGNED))?;

    run(first, "they are reset", "qb cluster set main kubelet.maxPods- kubelet.containerLogMaxFiles- -y")?;
    run(
        worker,
        "both are gone",
        "fails 1 '^0$' grep -cE '^(maxPods|containerLogMaxFiles):' /var/lib/kubelet/config.yaml",
    )?;
    wait_healthy(first)
}
