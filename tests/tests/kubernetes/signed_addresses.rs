//! From feature level 3 on, a new member gets its routes by signing its address.

use anyhow::{Result, bail};
use qb_tests::lab::{Host, Lab};

use super::shell::{run, until};

type Stage = fn(&Lab, &[Host]) -> Result<()>;

pub(super) const STAGES: &[(&str, Stage)] = &[("signed-addresses", signed_addresses)];

/// Prints the addresses that an executor routes to. Fails while it still accepts any.
const ALLOWED: &str = r#"grep -o '"allowed":\[[^]]*' /var/lib/qb/exec/clusters/main/history.json"#;

const SERVERS: &str = r#"for h in h1 h2 h3; do
        k run on-$h --image="$(image)" --overrides="{\"spec\": {\"nodeName\": \"$h\"}}" --command -- busybox httpd -f -p 8080 -h /etc
    done
    k wait pod on-h1 on-h2 on-h3 --for=condition=Ready --timeout=200s"#;

const ANSWERS: &str = r#"get() { address=$(k get pod on-$2 -o jsonpath={.status.podIP})
        test "$(k exec on-$1 -- busybox timeout 5 busybox wget -qO- $address:8080/hostname)" = on-$2; }
    for h in h1 h2; do get $h h3; get h3 $h; done"#;

/// h3 is outside the cluster when the site reaches level 3, so this stage needs a site that has not reached it yet.
fn signed_addresses(_: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second, third] = hosts else { bail!("this stage needs three hosts") };
    let raise =
        "qb cluster detach main h3 -y; qb node drain-policy --timeout 1h -y; qb node drain-policy --reset -y";
    run(first, "h3 leaves, and the feature level rises", raise)?;
    let count = format!("$({ALLOWED} | grep -cwF {})", third.address());
    for host in [first, second] {
        until(host, "new addresses need a signature", ALLOWED)?;
        run(host, "the address of h3 is new", &format!("test {count} = 0"))?;
    }
    run(first, "h3 joins", "qb cluster attach main h3 --control-planes 1 -y")?;
    for host in [first, second] {
        until(host, "its address is allowed", &format!("test {count} = 1"))?;
    }
    run(first, "a pod on each node", SERVERS)?;
    until(first, "they reach each other", ANSWERS)?;
    run(first, "they are deleted", "k delete pod on-h1 on-h2 on-h3 --now")
}
