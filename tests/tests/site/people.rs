//! What administrators do on their own computers: files that describe a site, a colleague's first day, starting over.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{Action, Label};
use qb_tests::signing::Signatory;
use qb_tests::site::{ADMIN, Site};

use super::{authorized, made, or_logs};

/// Runs a script in the site's folder. `fails CODE WORDS COMMAND...` asserts how a command ends, and what it says.
pub(super) fn shell(site: &Site, script: &str) -> Result<()> {
    let tools = r#"qb() { "$0" "$@"; }
        fails() { c=$1 w=$2; shift 2; s=0; "$@" >said 2>&1 || s=$?; cat said >&2; test $s = $c; grep -q -- "$w" said; }"#;
    let mut command = Command::new("sh");
    command
        .args(["-euxc", &format!("{tools}\n{script}")])
        .arg(&site.qb.program)
        .current_dir(&site.dir)
        .env_clear();
    command.env("PATH", "/usr/bin:/bin").env("QB_CONFIG", &site.qb.config).env("ENROLMENT", &site.enrolment);
    let ran = command
        .env("DOOR", site.agents[0].url())
        .env("AGENT", &site.agents[0].program)
        .env("STATE", &site.agents[0].state)
        .output()?;
    ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    Ok(())
}

fn files(site: &Site) -> Result<()> {
    let example = include_str!("../../../docs/examples/site.yaml");
    fs::write(site.dir.join("site.yaml"), example)?;
    // As PowerShell writes it.
    let wide = format!("\u{feff}{}", example.replace('\n', "\r\n").replace("node-", "NODE-"));
    fs::create_dir(site.dir.join("windows"))?;
    fs::write(
        site.dir.join("windows/SITE.YML"),
        Vec::from_iter(wide.encode_utf16().flat_map(u16::to_le_bytes)),
    )?;
    shell(
        site,
        r#"qb node label node-4 own=1 -y
        fails 2 'qb cluster attach shop node-4' qb apply -f site.yaml --plan
        digest=$(sed -n 's/.*--expect //p' said)
        fails 3 'has changed' qb apply -f site.yaml --expect other -y
        fails 1 'Nothing was signed' qb apply -f site.yaml
        qb apply -f windows --expect $digest -y -o json >applied; test "$(tail -n 1 applied)" = '}'
        qb site export -o exported.yaml; cat exported.yaml >&2; grep -q own: exported.yaml
        for file in site.yaml exported.yaml; do fails 0 'Nothing to do' qb apply -f $file --plan; done
        test "$(qb node list --where cluster:shop -o name | wc -l)" = 4
        fails 1 twice qb apply -f site.yaml -f exported.yaml --plan
        echo 'clusters: {shop: {workers: [node-5]}}' >wrong.yaml; fails 1 'line 1.*workers' qb apply -f wrong.yaml --plan
        echo 'clusters: {shop: {nodes: [node-9]}}' >wrong.yaml; fails 1 'no node node-9' qb apply -f wrong.yaml --plan
        qb site export --schema | grep -q control_plane"#,
    )
}

fn colleague(site: &Site) -> Result<()> {
    shell(
        site,
        r#"umask 077; mkdir ana; echo 'a long passphrase' >ana/words; ana() { qb --config ana/config.toml "$@"; }
        ana site use "$ENROLMENT" --add-door "$DOOR"
        fails 3 'qb key new' ana node list
        export QB_PASSPHRASE_FILE=ana/words
        fails 0 'qb admin add ana --role operator' ana key new ana
        qb admin add ana --role operator --public-key " $(ana key export-public ana)= " -y
        ana site use lyon --key ana
        eval "$(ana key unlock)"; unset QB_PASSPHRASE_FILE
        ana node label node-5 by=ana -y
        (QB_UNLOCK=another; fails 2 passphrase ana node list)
        fails 2 'the key that you sign with' ana admin revoke-key ana "$(ana key export-public)"
        ana site rename lyon work; ana node list; test ! -e ana/known/lyon.json
        sed -i "/\"doors\"/{n;s/: \".*\"/: \"$(ana key export-public)\"/}" ana/known/work.json
        cp ana/known/work.json replaced
        fails 0 'confirms that .* is a member' ana node list
        sed "/\"head\": {/,/}/d; /\"head\"/d; 1a\"head\": {\"index\": 99999999, \"hash\": \"$(ana key export-public)\"}," replaced >ana/known/work.json
        fails 4 "replaced-door $DOOR" ana node list
        ana site use work --replaced-door "$DOOR"; fails 0 'First connection' ana node list
        ana key lock; fails 2 passphrase ana node list
        ana site use work --remove-door "$DOOR"; grep -q 'doors = \[\]' ana/config.toml"#,
    )
}

/// A pipeline's key, even an owner's, takes nothing away. When it loops, people can still give orders.
fn pipeline(site: &mut Site) -> Result<()> {
    shell(
        site,
        r#"qb key new pipeline --no-passphrase; ci() { qb --key pipeline "$@"; }
        qb admin add-key mira "$(qb key export-public pipeline)" --class automation -y
        echo 'nodes: {node-5: {labels: {by: pipeline}}}' >ci.yaml; ci apply -f ci.yaml -y
        fails 3 'class cli' ci cluster detach shop node-4 --confirm shop -y
        qb key new other --no-passphrase
        fails 3 'class cli' ci admin add-key mira "$(qb key export-public other)" -y"#,
    )?;
    // Signed here, since 480 runs of `qb` take most of a minute of processor time.
    let key = Signatory::of_file(ADMIN, &site.qb.keys().join("pipeline.key"))?;
    let node = site.nodes()?.into_iter().find(|it| it.name == "node-5" && it.state != "revoked");
    let (id, head, node) = (site.view()?.id.parse()?, site.head()?, node.context("no node-5")?.id.parse()?);
    for round in 1..=480 {
        let labels = vec![Label { key: "round".to_owned(), value: round.to_string() }];
        let answer =
            site.send(&key.sign(&key.intent(id, &head, Action::NodeLabel { node, labels })?)?)?;
        ensure!(answer.text("state") == "done", "round {round}: {} {}", answer.status, answer.text("detail"));
    }
    shell(
        site,
        r#"for i in $(seq 481 500); do qb --key pipeline node label node-5 round=$i -y >said 2>&1 || break; done
        cat said >&2; test $i -gt 490; grep -q 'next one expires in' said
        qb node label node-5 by=hand -y; qb audit verify"#,
    )
}

/// Browsers see the same certificate after a restart, and the company's own at its name.
fn certificates(site: &mut Site) -> Result<()> {
    let shown = r#"openssl s_client -noservername -connect "${DOOR#https://}" </dev/null | openssl x509 -noout -fingerprint -sha256 | cut -d= -f2"#;
    shell(
        site,
        &format!(r#"{shown} >before; "$AGENT" id --state "$STATE" --enroll "$ENROLMENT" | grep -Ff before"#),
    )?;
    let own = rcgen::generate_simple_self_signed(["qb.example".to_owned()])?;
    site.agents[0].stop()?;
    for (name, text) in [("certificate", own.cert.pem()), ("key", own.signing_key.serialize_pem())] {
        fs::write(site.dir.join(name), text)?;
        site.agents[0].options.push(format!("--api-{name}={}", site.dir.join(name).display()));
    }
    site.agents[0].options.push("--api-name=qb.example".to_owned());
    site.start_one("node-1")?;
    let named =
        r#"curl -fsS --cacert certificate --connect-to "::${DOOR#https://}" https://qb.example:8443/"#;
    qb_tests::wait::eventually(super::SOON, "both certificates are served", || {
        shell(site, &format!("{shown} | cmp before; {named}"))
    })
}

#[test]
fn a_site_lives_in_files_and_a_colleague_joins() {
    let mut fixture = authorized(90).expect("a site starts");
    let result = files(&fixture.site)
        .and_then(|()| colleague(&fixture.site))
        .and_then(|()| pipeline(&mut fixture.site))
        .and_then(|()| certificates(&mut fixture.site));
    or_logs(&fixture, result);
}

#[test]
fn nothing_that_is_left_over_blocks_a_new_start() -> Result<()> {
    shell(
        &made(91)?.site,
        r#"mkdir own; cd own; export QB_CONFIG=$PWD/config.toml
        echo 'current = "gone"' >kept.toml; ln -s kept.toml config.toml
        create() { qb site create nice --admin ana --no-passphrase "$@"; }
        fails 2 'knows no site gone' qb node list
        fails 2 'Invalid --seed' create --seed nowhere; test -z "$(ls keys)"
        create; test -L config.toml; mkdir -p known; echo damaged >known/nice.json
        fails 2 'qb site forget nice' create
        fails 2 'Nothing was forgotten' qb site forget nice
        qb site forget nice -y; test ! -e known/nice.json
        create --enroll second.json; test -e keys/nice.key; grep -q nice-2 kept.toml"#,
    )
}
