//! `qb serve` by curl and by a generated client, and the manual's client that signs by itself.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use qb_tests::process::Process;
use qb_tests::surface::root;
use qb_tests::wait::eventually;

use super::{Fleet, SOON};

/// A program of the Python environment that `.ci/setup rest` makes.
fn program(name: &str) -> PathBuf {
    root().join("target/rest/bin").join(name)
}

/// Starts `qb serve` on a free port. Returns it with its URL.
fn serve(fleet: &Fleet, flags: &[&str]) -> Result<(Process, String)> {
    serve_with(fleet, &[], flags)
}

/// The same with further variables, each as `NAME=VALUE`.
pub(super) fn serve_with(fleet: &Fleet, variables: &[&str], flags: &[&str]) -> Result<(Process, String)> {
    let (log, config) = (fleet.dir.join("serve.log"), format!("--config={}", fleet.qb.config.display()));
    std::fs::write(&log, "")?;
    let program = fleet.qb.program.display().to_string();
    let args = [variables, &[&program, "serve", "--listen=127.0.0.1:0", &config], flags].concat();
    let server = Process::spawn("/usr/bin/env".as_ref(), args, &log)?;
    let url = eventually(SOON, "qb serve listens", || {
        let text = std::fs::read_to_string(&log)?;
        text.split_once('\n')
            .map(|(url, _)| url.to_owned())
            .filter(|url| url.starts_with("http"))
            .context(text)
    })?;
    Ok((server, url))
}

/// Defines `api METHOD PATH [BODY] [FLAG...]`, which prints the answer with its status.
pub(super) fn curl(url: &str) -> String {
    format!(
        r#"api() {{ m=$1 p=$2; shift 2; curl -sS -w ' HTTP %{{http_code}}' -H "Authorization: Bearer $(cat serve/token)" -X $m "{url}/v1/$p" ${{1+-d}} "$@"; }}"#
    )
}

#[test]
fn a_generated_client_takes_a_site_from_waiting_machines_to_a_cluster() {
    Fleet::test(180, |fleet| {
        let site = fleet.machines("lyon", 3)?;
        site.create()?;
        site.start()?;
        crate::waiting(site, 3)?;
        let (_server, url) = serve(fleet, &[])?;
        fleet.shell(&format!(
            "curl -fsS {url}/v1/openapi.json >openapi.json; echo 'post_hooks: []' >generator.yaml
            {} generate --path openapi.json --meta none --output-path qb_client --config generator.yaml --fail-on-warning
            PYTHONPATH=. {} -B {} {url} serve/token",
            program("openapi-python-client").display(),
            program("python").display(),
            root().join("tests/rest/story.py").display(),
        ))
    });
}

#[test]
fn curl_changes_a_fleet_once_for_each_idempotency_key_across_a_restart() {
    Fleet::test(181, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let (mut server, url) = serve(fleet, &[])?;
        let update = r#"'fleets/acme/maintenance/update?wait=60s' '{"all": true, "all_sites": true, "waves": "1"}' -H 'Idempotency-Key: k'"#;
        fleet.shell(&format!(
            r#"{}
            fails 0 'does not contain the token' curl -sS -H 'Authorization: Bearer ' {url}/v1/sites
            fails 0 '"lyon".*HTTP 200' api GET fleets/acme/status
            fails 0 'does not offer that package.*HTTP 404' api GET sites/lyon/install-line
            fails 0 'HTTP 405' api DELETE sites/lyon
            fails 0 'cannot be read.*HTTP 400' api POST sites/lyon/clusters '{{"name": '
            for none in sites/none sites/lyon/clusters/none sites/lyon/nodes/none fleets/none/status fleets/acme/orders/99; do
                fails 0 'HTTP 404' api GET $none
            done
            fails 0 '"dry_run":true.*HTTP 200' api POST 'sites/lyon/nodes/node-1/rename?dry_run=true&wait=60s' '{{"name": "till"}}'
            qb --site lyon node list -o name | grep -x node-1
            api POST {update} >first; grep '"succeeded".*HTTP 200' first
            fails 0 'another request.*HTTP 422' api POST fleets/acme/orders/2/pause '' -H 'Idempotency-Key: k'
            fails 1 'Another REST server' qb serve --listen 127.0.0.1:0
            fails 2 'tls-certificate' qb serve --listen 192.0.2.1:8490
            fails 2 'all sites and fleets' qb serve --site lyon"#,
            curl(&url)
        ))?;
        server.kill();
        let certify = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=qb \
            -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out chain.pem";
        fleet.shell(certify)?;
        let [chain, key] = ["chain.pem", "key.pem"].map(|name| fleet.dir.join(name).display().to_string());
        let (_server, url) = serve(fleet, &["--tls-certificate", &chain, "--tls-key", &key])?;
        fleet.shell(&format!(
            r#"{}; export CURL_CA_BUNDLE=chain.pem
            api POST {update} | cmp - first
            test "$(qb fleet order list -o name | wc -l)" = 1
            {certify}
            fails 0 '"acme".*HTTP 200' api GET fleets"#,
            curl(&url)
        ))
    });
}

#[test]
fn the_manuals_client_logs_in_at_a_relay_and_signs_an_order() {
    Fleet::test(182, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(&format!(
            r#"cp {} client.py; run() {{ {} client.py "$RELAY" lyon keys/lyon.key "$1"; }}
            fails 0 '"state": "done"' run '{{"heal.pause": {{"paused": true}}}}'
            qb --site lyon heal status -o json | grep '"paused": true'
            fails 1 'missing field .paused' run '{{"heal.pause": {{}}}}'
            sed -i 's/, "session_key": stored."public".//' client.py
            fails 1 'missing field .session_key' run '{{}}'"#,
            root().join("docs/examples/client.py").display(),
            program("python").display(),
        ))
    });
}
