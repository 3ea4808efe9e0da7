//! By `curl` alone, a second machine joins the site of `qb up` and its cluster, which is then replaced. `story` has the other steps.

use anyhow::{Result, anyhow};
use qb_tests::lab::{Host, Lab};

use super::ready;
use super::shell::{run, until};

/// `change METHOD PATH [BODY]` sends a change to the host's site, and polls its operation until it has succeeded.
const API: &str = r#"api() { p=$1; shift; curl -sS --fail-with-body --oauth2-bearer "$(cat /root/token)" "http://127.0.0.1:8490/v1/$p" "$@"; }
    site=sites/$(qb site list -o name)
    change() {
        api "$site/$2" -X $1 -d "${3:-}" -o /tmp/said -D /tmp/head || { cat /tmp/said >&2; return 1; }
        id=$(sed -n 's|^location: /v1/\([a-z0-9/]*\).*|\1|p' /tmp/head)
        while grep -q '"state":"running","dry_run"' /tmp/said; do api "$id?wait=60s" >/tmp/said; done
        grep -q '"state":"succeeded","dry_run"' /tmp/said || { cat /tmp/said >&2; return 1; }
    }
"#;

fn story(host: &Host) -> Result<()> {
    let step = |what: &str, script: &str| run(host, what, &format!("{API}{script}"));
    let soon = |what: &str, script: &str| until(host, what, &format!("{API}{script}"));
    step("the server starts", "systemd-run --uid=root --unit=serve qb serve --token-file /root/token")?;
    soon("h2 has joined", r#"api $site/nodes/h2 | grep '"probation":true'"#)?;
    step("authorize", r#"change POST nodes '{"nodes": ["h2"]}'"#)?;
    soon("h2 can be attached", r#"change POST 'clusters/main/attach?dry_run=true' '{"count": 1}'"#)?;
    step("attach", r#"change POST clusters/main/attach '{"count": 1}'; k get node h2 | grep -w Ready"#)?;
    step("delete", "change DELETE 'clusters/main?confirm=main'; test \"$(api $site/clusters)\" = '[]'")?;
    step(
        "create",
        r#"change POST clusters '{"name": "next"}'; api $site/clusters/next | grep '"driver":"kubeadm"'"#,
    )
}

#[test]
fn curl_attaches_a_worker_and_replaces_the_cluster() -> Result<()> {
    let lab = Lab::create("t-rest")?;
    let hosts = ready::pool(&lab, 2)?;
    story(&hosts[0]).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
