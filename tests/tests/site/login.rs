//! `qb login` at a machine: its other flows, a changed provider, and the review after a theft.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use qb_tests::oidc::Provider;
use qb_tests::site::Site;

use super::people::shell;
use super::{fresh, or_logs, waiting};

/// `{issuer}` is the provider's URL. `as NAME` runs `qb` on the computer of that account.
const SET_UP: &str = r#"
    qb node authorize node-1 -y
    qb key new eve --no-passphrase; qb admin add eve --role owner --public-key "$(qb key export-public eve)" -y
    fails 2 'no single sign-on' qb sso group add ops --role operator -y
    fails 1 'calls its issuer' qb sso set --issuer {issuer}/ --cli-client qb-cli --group ops:operator -y
    qb sso set --issuer {issuer} --cli-client qb-cli --group ops:operator --pin -y
    fails 0 'settings already' qb sso set --pin
    fails 0 'ops (operator)' qb admin list"#;

const SIGNED_IN: &str = r#"
    as ana node label node-1 by=ana -y
    fails 0 'ana@example.com is logged in' as ana key list
    fails 3 'not logged in' qb --key sso node label node-1 by=mira -y
    qb --key eve sso group add support --role operator -y"#;

const THEFT: &str = r#"
    as vic node label node-1 rack=vic -y
    qb sso set --valid-for 4h -y
    qb admin revoke-key eve "$(qb key export-public eve)" --compromised -y
    qb admin review -o name >items; grep -qx sso items; grep -q '^login/sso-vic-' items
    qb admin revert -y
    qb sso show >shown; grep -q '4 h' shown; grep -q ops shown; test -z "$(grep support shown)"
    fails 3 'no group' as vic node list

    fails 0 'label/node-1/rack' qb sso revoke vic@example.com --compromised -y
    qb admin revert -y
    qb node show node-1 >shown; grep -q by=ana shown; test -z "$(grep rack=vic shown)"

    qb sso set --cli-client another -y
    fails 3 'knows .*client qb-cli' as ana login --no-open
    fails 0 'Logged ana@example.com out' as ana logout
    test -z "$(ls ana/sso)""#;

pub(super) fn script(site: &Site, provider: &Provider, text: &str) -> Result<()> {
    let tools = r#"as() { who=$1; shift; qb --config "$PWD/$who/config.toml" "$@"; }"#;
    shell(site, &format!("{tools}\n{}", text.replace("{issuer}", provider.issuer())))
}

/// Runs `qb login` on an account's computer. `answer` gets the last word of the line with `prompt`, and returns what is typed.
/// Returns all output.
pub(super) fn log_in(
    site: &Site,
    (account, flag, prompt): (&str, &str, &str),
    answer: impl FnOnce(&str) -> Result<String>,
) -> Result<String> {
    let mut child = Command::new(&site.qb.program)
        .args(["login", &site.agents[0].url(), flag, "--config"])
        .arg(site.dir.join(account).join("config.toml"))
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let (mut said, mut stderr) = (String::new(), BufReader::new(child.stderr.take().context("no stderr")?));
    while !said.contains(prompt) {
        ensure!(stderr.read_line(&mut said)? > 0, "qb login ended: {said}");
    }
    let typed = answer(said.split_whitespace().last().unwrap_or_default());
    let typed = typed.inspect_err(|_| drop(child.kill()))?;
    child.stdin.take().context("no stdin")?.write_all(typed.as_bytes())?;
    stderr.read_to_string(&mut said)?;
    Ok(said + &String::from_utf8(child.wait_with_output()?.stdout)?)
}

fn story(site: &mut Site) -> Result<()> {
    let provider = Provider::open(&site.dir.join("provider"))?;
    waiting(site, 5)?;
    script(site, &provider, SET_UP)?;
    let pasted = |account| {
        let paste = |url: &str| Ok(format!("mistyped\n{}\n", provider.redirect(url, account)?));
        log_in(site, (account, "--no-open", "/auth?"), paste)
    };
    let by_device = |account| {
        let enter = |code: &str| provider.login_device(code, account).map(|()| String::new());
        log_in(site, (account, "--device", "enter the code"), enter)
    };
    let said = pasted("vic")?;
    ensure!(said.contains("no group") && !site.dir.join("vic").exists(), "{said}");
    let said = pasted("ana")?;
    ensure!(said.contains("not the address of this login") && said.contains("role    operator"), "{said}");
    script(site, &provider, SIGNED_IN)?;
    let said = by_device("vic")?;
    ensure!(said.contains("Logged in as vic@example.com"), "{said}");
    provider.omit_device_nonce()?;
    let said = by_device("vic")?;
    ensure!(said.contains("does not return the nonce"), "{said}");
    script(site, &provider, THEFT)
}

#[test]
fn people_log_in_without_a_browser_and_a_thiefs_group_is_reverted() {
    let mut fixture = fresh(196).expect("a site starts");
    let result = story(&mut fixture.site);
    or_logs(&fixture, result);
}
