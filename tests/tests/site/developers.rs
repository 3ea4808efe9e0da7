//! People reach clusters by single sign-on. One without a role at the site learns only of the clusters and grants of their
//! groups. Grants need real Kubernetes, so `just test-sso` has the tunnel that they open.

use std::io::{ErrorKind, Read as _};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::document::{Document as _, Login};
use qb_model::sso::{self, Credential};
use qb_tests::command::Qb;
use qb_tests::kubernetes::sham_folder;
use qb_tests::lying_door::{self, Address, Case, Lie};
use qb_tests::oidc::{CLI_CLIENT, Provider};
use qb_tests::relay::Door;
use qb_tests::signing::{Signatory, now};
use qb_tests::site::Site;
use qb_tests::sso_login::log_in;
use qb_tests::tunnel::Proxy;
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use super::through_relay::Linked;
use super::{SOON, cluster_is};

/// Runs a command of the site's owner. `DIR` is the site's folder.
fn owner(site: &Site, line: &str) -> Result<String> {
    let words =
        Vec::from_iter(line.split_whitespace().map(|word| word.replace("DIR", &site.dir.to_string_lossy())));
    Ok(site.qb.ok(&Vec::from_iter(words.iter().map(String::as_str)))?.stdout)
}

/// A site with a provider, the rehearsal `bank` on node-3, and `prod`, which has no members.
fn prepare(linked: &mut Linked) -> Result<Provider> {
    let site = &mut linked.site;
    let provider = Provider::open(&site.dir.join("provider"))?;
    std::fs::write(site.dir.join("keys.json"), provider.jwks()?)?;
    owner(site, "cluster create bank -y")?;
    owner(site, "cluster attach bank --control-plane node-3 -y")?;
    sham_folder(&site.dir.join("files"), 1_000)?;
    owner(site, "bundle build --driver kubeadm --version 1.36.2 --from DIR/files -o DIR/k8s.qbb")?;
    owner(site, "bundle push DIR/k8s.qbb")?;
    owner(site, "cluster create prod --driver kubeadm -y")?;
    let set = format!(
        "sso set --issuer {} --cli-client {CLI_CLIENT} --keys DIR/keys.json --username-claim email \
         --group ops:operator --group shop=shop-devs:none --group support:none -y",
        provider.issuer()
    );
    eventually(SOON, "the site takes a provider", || owner(site, &set))?;
    cluster_is(site, "bank", "ready")?;
    eventually(SOON, "the relay knows the provider", || {
        let known: Value = linked.relay.door().get(&format!("/v1/sso?site={}", linked.id))?;
        ensure!(known["providers"][0].is_object(), "{known}");
        Ok(())
    })?;
    Ok(provider)
}

fn person(linked: &Linked, provider: &Provider, account: &str) -> Result<Qb> {
    let (site, url) = (&linked.site, linked.relay.url());
    log_in(&site.qb.program, &site.dir, provider, (&url, &linked.id.to_string()), account)
}

fn certificate(qb: &Qb) -> Result<String> {
    let given = qb.ok(&["cluster", "credential", "bank"])?.json()?;
    Ok(given["status"]["clientCertificateData"].as_str().context("no certificate")?.to_owned())
}

/// How a certificate for `bank` is refused behind a door that says that the caller has no role.
fn refusal_as_developer(site: &mut Site, qb: &Qb) -> Result<String> {
    let socket = site.dir.join("lie.sock");
    let door = lying_door::Proxy::start(&Address::Unix(socket.clone()), Address::Unix(site.door()?))?;
    let given = vec![Lie::set("GET /access", "/limited", json!(true))];
    let (address, mut said) = (format!("unix:{}", socket.display()), String::new());
    door.check(&Case { given, sample: Some(0), ..Case::default() }, || {
        said = qb.run(&["--door", &address, "cluster", "credential", "bank"])?.ended(3)?.stderr;
        Ok(())
    })?;
    Ok(said)
}

fn an_operator_is_named_and_cut_off(linked: &mut Linked, provider: &Provider) -> Result<()> {
    let ana = person(linked, provider, "ana")?;
    let said = refusal_as_developer(&mut linked.site, &ana)?;
    ensure!(said.contains("but your login had one"), "{said}");
    let first = certificate(&ana)?;
    let der = STANDARD.decode(String::from_iter(first.lines().filter(|line| !line.starts_with("-----"))))?;
    for name in ["qb:sso:ana@example.com", "qb:group:ops", "qb:operator"] {
        ensure!(String::from_utf8_lossy(&der).contains(name), "{name} is not in {first}");
    }
    ensure!(certificate(&ana)? == first, "the certificate is not cached");
    ensure!(
        certificate(&person(linked, provider, "ana")?)? != first,
        "another login got the cached certificate"
    );
    let several = ana.run(&["cluster", "proxy"])?.ended(2)?.stderr;
    ensure!(several.contains("name one of them: bank, prod"), "{several}");

    let proxy = Proxy::open(&ana, &[], "bank", "proxy")?;
    let mut open = proxy.answers(linked.site.agent("node-3")?.spec.address.into())?;
    let name = eventually(SOON, "the audit names her", || {
        let lines = owner(&linked.site, "audit list")?;
        let name = lines.split_whitespace().find(|word| word.starts_with("sso-ana-"));
        name.map(str::to_owned).with_context(|| lines.clone())
    })?;
    owner(&linked.site, &format!("sso revoke {name} -y"))?;
    match open.read(&mut [0]) {
        Ok(0) => Ok(()),
        Err(e) if !matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Ok(()),
        still => bail!("her tunnel is still open: {still:?}"),
    }
}

/// A session of a member of `shop-devs`.
fn developer_at(door: Door, origin: &str, provider: &Provider) -> Result<Door> {
    let (signer, challenge): (_, Value) = (Signatory::fresh("dev")?, door.get("/v1/login")?);
    let claims = provider.claims("dev", &["shop-devs"], CLI_CLIENT, &sso::nonce(&signer.public_key(), None));
    let login = Login {
        origin: origin.to_owned(),
        server_key: challenge["server_key"].as_str().context("no key")?.parse()?,
        nonce: challenge["nonce"].as_str().context("no challenge")?.parse()?,
        issued_ms: now(),
        expires_ms: now().plus(60_000),
        session_key: Signatory::fresh("session")?.public_key(),
    };
    let mut envelope = login.sign(&[]);
    Credential::new(signer.public_key(), None, &provider.mint(&claims)?)?.sign(&mut envelope, signer.key());
    let answer = door.post("/v1/login", &envelope.to_bytes())?;
    ensure!(answer.status == 200, "no login at {origin}: {}", answer.json());
    Ok(door.with_token(answer.text("token")))
}

fn a_developer_sees_only_their_grants(linked: &mut Linked, provider: &Provider) -> Result<()> {
    let (site, at_machine) = (&linked.site, linked.site.dir.join("at-machine"));
    let direct = log_in(
        &site.qb.program,
        &at_machine,
        provider,
        (&site.agents[0].url(), &linked.id.to_string()),
        "dev",
    )?;
    direct.run(&["node", "list"])?.ended(3)?;
    // Only a node that qb has verified gets the request, and can refuse it.
    let said = refusal_as_developer(&mut linked.site, &direct)?;
    ensure!(said.contains("not_granted"), "{said}");
    let dev = person(linked, provider, "dev")?;
    let nothing = dev.run(&["kubectl", "--", "get", "pods"])?.ended(3)?.stderr;
    ensure!(nothing.contains("None of your groups has a role in a cluster."), "{nothing}");
    for to in ["--group shop -n shop", "--group support -n helpdesk", "mira -n vault"] {
        owner(&linked.site, &format!("cluster grant prod {to} --role edit -y"))?;
    }
    let plan = ["cluster", "grant", "prod", "--group", "shop", "-n", "till", "--role", "edit", "--plan"];
    let warned = linked.site.qb.run(&plan)?.stderr;
    ensure!(warned.contains("qb cluster set prod pod-security=baseline"), "{warned}");
    let shown = owner(&linked.site, "cluster show prod")?;
    ensure!(shown.contains("group shop  edit in namespace shop of prod"), "{shown}");

    let (machine, path) = (&linked.site.agents[0], format!("/v1/sites/{}/access", linked.id));
    let own =
        json!([{"admin": "group-shop", "group": "shop", "role": "edit", "namespace": "shop", "until": null}]);
    for (door, origin) in [(Door::of(machine), machine.url()), (linked.relay.door(), linked.relay.url())] {
        let door = developer_at(door, &origin, provider)?;
        let view = eventually(SOON, "the door has the grant", || {
            let view: Value = door.get(&path)?;
            ensure!(view["clusters"][0]["grants"] == own, "{view}");
            Ok(view)
        })?;
        ensure!(view["clusters"][1].is_null() && view["trust"] == json!([]), "{origin} shows {view}");
    }
    let whole: Value = linked.site.get("/access")?;
    ensure!(whole["clusters"][0]["admissions"][0]["envelope"].is_string(), "bank has no proof: {whole}");

    // The only cluster is the default. It has no node, which the developer may learn.
    let default = dev.run(&["cluster", "proxy"])?;
    ensure!(default.code != 0 && default.stderr.contains("A tunnel to prod"), "{}", default.stderr);
    let default = direct.run(&["cluster", "proxy"])?;
    ensure!(default.code != 0 && default.stderr.contains("prod"), "{}", default.stderr);
    let other = dev.run(&["cluster", "proxy", "bank"])?.ended(3)?.stderr;
    ensure!(other.contains("None of your groups has a role in a cluster bank."), "{other}");
    // An agent's socket checks no session, so these are refused by the node at the tunnel's end.
    let socket = format!("unix:{}", linked.site.door()?.display());
    for line in ["cluster proxy bank", "cluster credential bank", "node run-check node-1 disks"] {
        let said = dev
            .run(&Vec::from_iter(["--door", &socket].into_iter().chain(line.split(' '))))?
            .ended(3)?
            .stderr;
        ensure!(said.contains("not_granted"), "{line}: {said}");
    }

    owner(&linked.site, "cluster ungrant prod --group shop -n shop -y")?;
    eventually(SOON, "the grant is gone", || dev.run(&["cluster", "proxy", "prod"])?.ended(3).map(drop))
}

#[test]
fn people_reach_only_the_clusters_of_their_groups() {
    let (mut linked, _) = Linked::founded(165, |_| {}).expect("a site starts");
    let result = prepare(&mut linked).and_then(|provider| {
        an_operator_is_named_and_cut_off(&mut linked, &provider)?;
        a_developer_sees_only_their_grants(&mut linked, &provider)
    });
    linked.or_logs(result);
}
