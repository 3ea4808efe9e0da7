//! Single sign-on: what `qb` decides and prints without a provider. `tests/tests/site` logs in at a real one.

use std::collections::BTreeSet;

use qb_cli::cmd::Command;
use qb_cli::cmd::help::parse;
use qb_cli::cmd::login::entrance::{Address, choose_provider};
use qb_cli::cmd::login::report;
use qb_cli::cmd::sso::settings::{defaults, warnings, with_flags};
use qb_cli::cmd::sso::show::{self, Context};
use qb_cli::cmd::sso::{SsoCommand, revoke, with_group};
use qb_cli::context::Ctx;
use qb_cli::error::CliError;
use qb_cli::local::keyfile::Kind;
use qb_cli::local::sso::{self as store, Identity, ProviderClient, Secrets, SsoLogin};
use qb_cli::sso::provider::secure_url;
use qb_cli::sso::redirect::{Expected, Listener, PORTS, uri};
use qb_cli::text::{Clock, now};
use qb_model::action::{KeyClass, Role, SsoFlow, SsoProvider};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::sso::{Credential, Person, example, nonce};
use qb_model::{Digest, Millis, PublicKey, SiteId};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::made::NOW;

const ISSUER: &str = "https://login.example";
const HOUR: u64 = 3_600_000;

fn verb(line: &str) -> Result<SsoCommand, String> {
    let cli = parse(["qb", "sso"].into_iter().chain(line.split(' '))).map_err(|e| e.to_string())?;
    let Some(Command::Sso(verb)) = cli.command else { panic!("{line}") };
    Ok(verb)
}

/// The settings after some commands, the first of which names the issuer.
fn after(issuer: &str, lines: &[&str]) -> Result<SsoProvider, String> {
    lines.iter().try_fold(defaults(issuer, false), |provider, line| match verb(line)? {
        SsoCommand::Set(args) => with_flags(provider, &args).map_err(|e| e.text),
        SsoCommand::Group(verb) => with_group(provider, verb).map_err(|e| e.text),
        other => panic!("{other:?}"),
    })
}

fn groups(provider: &SsoProvider) -> String {
    let all = provider.groups.iter().map(|it| format!("{} {}={} {:?}", it.name, it.claim, it.value, it.role));
    Vec::from_iter(all).join("; ")
}

#[test]
fn defaults_and_warnings_follow_the_provider() {
    let google = "https://accounts.google.com";
    for (issuer, group, claim, username, flow, warning) in [
        (ISSUER, "ops", "groups", "email", SsoFlow::Code, ""),
        (google, "all=acme.example", "hd", "email", SsoFlow::Implicit, "without its secret"),
        (google, "ana=ana@acme.example", "email", "email", SsoFlow::Implicit, "without its secret"),
        (
            "https://login.microsoftonline.com/t/v2.0",
            "ops",
            "groups",
            "preferred_username",
            SsoFlow::Code,
            "object ids",
        ),
        (
            "https://acme.okta.com",
            "ops",
            "groups",
            "preferred_username",
            SsoFlow::Code,
            "--portal-flow implicit",
        ),
        ("https://id.example/application/o/qb/", "ops", "groups", "email", SsoFlow::Code, "--username-claim"),
        ("https://acme.okta.com/oauth2/default", "ops", "groups", "preferred_username", SsoFlow::Code, ""),
        ("https://id.example/realms/acme", "ops=/ops", "groups", "preferred_username", SsoFlow::Code, ""),
    ] {
        let it = after(issuer, &[&format!("set --cli-client c --group {group}:viewer")]).unwrap();
        let got = (it.groups[0].claim.as_str(), it.username_claim.as_str(), it.portal_flow, it.valid_for_s);
        assert_eq!(got, (claim, username, flow, Some(28_800)), "{issuer}");
        let said = warnings(&it).join(" ");
        assert!(said.contains(warning) && said.is_empty() == warning.is_empty(), "{issuer}: {said}");
    }
}

#[test]
fn what_a_warning_says_to_add_ends_it() {
    let (okta, authentik) = ("https://acme.okta.com", "https://id.example/application/o/qb/");
    for (issuer, flags, remedy) in [
        (okta, "--scopes groups", "--portal-flow implicit"),
        (okta, "--portal-flow implicit", "--scopes email,profile,groups"),
        (authentik, "--valid-for 1h", "--username-claim preferred_username"),
        (ISSUER, "--groups-claim email", "--groups-claim groups"),
    ] {
        let (first, second) =
            (format!("set --cli-client c --group ops:viewer {flags}"), format!("set {remedy}"));
        let said = warnings(&after(issuer, &[&first]).unwrap());
        assert!(said.len() == 1 && said[0].ends_with(remedy), "{said:?}");
        assert_eq!(warnings(&after(issuer, &[&first, &second]).unwrap()), [""; 0], "{remedy}");
    }
}

#[test]
fn later_commands_change_only_what_is_typed() {
    let first = "set --cli-client c --cli-client-secret s --portal-client p --groups-claim roles --group ops=cn=a,o=b:c:operator";
    let before = after(ISSUER, &[first]).unwrap();
    let ops = "ops roles=cn=a,o=b:c";
    for (line, wanted) in [
        ("set --group ops:viewer", format!("{ops} Some(Viewer)")),
        ("set --group dev:none", format!("dev roles=dev None; {ops} Some(Operator)")),
        ("set --groups-claim teams", "ops teams=cn=a,o=b:c Some(Operator)".to_owned()),
        (
            "group add z --role viewer --claim hd --value x",
            format!("{ops} Some(Operator); z hd=x Some(Viewer)"),
        ),
        ("group remove ops", String::new()),
    ] {
        let changed = after(ISSUER, &[first, line]).unwrap();
        assert_eq!(groups(&changed), wanted);
        assert_eq!(SsoProvider { groups: before.groups.clone(), ..changed }, before, "{line}");
    }
    let old = || before.clone();
    for (line, wanted) in [
        ("set --valid-for token", SsoProvider { valid_for_s: None, ..old() }),
        ("set --valid-for 90m", SsoProvider { valid_for_s: Some(5_400), ..old() }),
        ("set --portal-client none", SsoProvider { portal_client: None, ..old() }),
        ("set --cli-client c", old()),
        (
            "set --cli-client d",
            SsoProvider { cli_client: Some("d".into()), cli_client_secret: None, ..old() },
        ),
        ("set --scopes openid,groups", SsoProvider { scopes: vec!["groups".into()], ..old() }),
    ] {
        assert_eq!(after(ISSUER, &[first, line]).unwrap(), wanted, "{line}");
    }
    for (line, why) in [
        ("set --group ops:owner", "never makes owners"),
        ("set --group ops", "NAME:ROLE"),
        ("set --group Ops_Team:viewer", "NAME=VALUE:ROLE"),
        ("set --valid-for 25h", "1m to 24h"),
        ("set --valid-for 59s", "1m to 24h"),
        ("set --cli-client none --portal-client none", "at least one client"),
        ("group remove dev", "no group dev"),
    ] {
        let error = after(ISSUER, &[first, line]).unwrap_err();
        assert!(error.contains(why), "{line}: {error}");
    }
}

#[test]
fn the_pages_of_the_provider_and_of_a_login() {
    let line =
        "set --cli-client qb-cli --portal-client qb-portal --group ops:operator --group shop=shop-devs:none";
    let context = Context {
        machine_names: vec!["n1".into(), "n2".into(), "n3".into()],
        cli_redirect_uris: PORTS.map(|port| uri(port, Some(ISSUER))).into(),
        portal_redirect_uris: vec!["https://relay.example/sso".into()],
        login_command: "qb login https://relay.example --site qb1x".into(),
    };
    assert_eq!(
        show::page(Some((&after(ISSUER, &[line]).unwrap(), &[example::key(1)])), &context),
        "provider          https://login.example
groups            ops   operator  groups=ops
                  shop  none      groups=shop-devs
a login lasts     8 h
user name         email
scopes            openid email profile
client of qb      qb-cli
  redirects       http://127.0.0.1:18250/callback/login.example
                  http://127.0.0.1:18251/callback/login.example
                  http://127.0.0.1:18252/callback/login.example
client of portal  qb-portal
  redirects       https://relay.example/sso
                  (only /sso/ORG if the relay asks for your org, else only /sso)
keys              fetched by n1, n2, n3; 2 must agree
                  example-1
first login       qb login https://relay.example --site qb1x
"
    );
    let clock = Clock { now: NOW, zone: jiff::tz::TimeZone::UTC, is_exact: false };
    let who = Identity { username: "ana\u{1b}@acme.example".into(), ..identity(NOW.plus(8 * HOUR - 1_500)) };
    assert_eq!(
        report::page(&who, "lyon", &clock),
        format!(
            "Logged in as ana\\u{{1b}}@acme.example\n  name    sso-ana-aaaaaaaaaa\n  groups  ops\n  role    operator\n  \
             sites   lyon\n  until   {} (8 h)\n",
            clock.moment(who.expires_ms)
        )
    );
}

#[test]
fn addresses_of_doors_and_providers() {
    for (typed, door) in [
        ("https://relay.example", "relay:https://relay.example"),
        ("relay.example:8443", "relay:https://relay.example:8443"),
        ("http://127.0.0.1:9", "relay:http://127.0.0.1:9"),
        ("relay:https://10.0.0.1:8443", "relay:https://10.0.0.1:8443"),
        ("https://10.0.0.1:8443", "https://10.0.0.1:8443"),
    ] {
        assert_eq!(typed.parse::<Address>().unwrap().0.to_string(), door);
    }
    for bad in ["http://relay.example", "https://relay.example/sso", "ssh://x", ""] {
        assert!(bad.parse::<Address>().is_err(), "{bad}");
    }
    assert!([ISSUER, "http://127.0.0.1:9/x", "http://[::1]:9"].iter().all(|url| secure_url(url).is_ok()));
    for bad in
        ["http://login.example", "http://127.0.0.1.example", "file:///etc/passwd", "-x", "javascript:1"]
    {
        assert!(secure_url(bad).is_err(), "{bad}");
    }
}

fn client(issuer: &str, id: &str) -> ProviderClient {
    ProviderClient {
        issuer: issuer.into(),
        id: id.into(),
        secret: None,
        scopes: vec![],
        ca_certificates: vec![],
        prefers_implicit: false,
    }
}

#[test]
fn a_door_cannot_swap_a_known_provider() {
    let (ours, other) = (client(ISSUER, "qb-cli"), client("https://evil.example", "qb-cli"));
    let with_scope = ProviderClient { scopes: vec!["groups".into()], ..ours.clone() };
    let with_ca = ProviderClient { ca_certificates: vec!["AAAA".into()], ..ours.clone() };
    let known = std::slice::from_ref(&ours);
    for (offered, known, wanted) in [
        (vec![other.clone()], &[][..], Ok(&other)),
        (vec![other.clone(), with_scope.clone()], known, Ok(&with_scope)),
        (
            vec![other.clone()],
            known,
            Err("evil.example (client qb-cli), but this computer knows https://login.example"),
        ),
        (vec![client(ISSUER, "kubernetes")], known, Err("(client kubernetes), but")),
        (vec![with_ca], known, Err("other certificate authorities")),
        (vec![other.clone(), ours.clone()], &[], Err("different providers")),
    ] {
        match (choose_provider(offered, known), wanted) {
            (Ok(got), Ok(wanted)) => assert_eq!(got, *wanted),
            (Err(got), Err(wanted)) => assert!(got.text.contains(wanted), "{got}"),
            (got, wanted) => panic!("{got:?} instead of {wanted:?}"),
        }
    }
}

fn expected() -> Expected {
    Expected { state: "s1".into(), issuer: ISSUER.into(), is_implicit: false }
}

#[test]
fn a_redirect_counts_only_with_this_logins_state() {
    for (address, wanted) in [
        (" http://127.0.0.1:18250/callback/login.example?code=a%2Fb&state=s1#\r", Some("a/b")),
        ("/callback/login.example?state=s1&code=c&iss=https%3A%2F%2Flogin.example", Some("c")),
        (
            "/callback/login.example?state=s1&code=c&iss=x",
            Some("The answer comes from x instead of https://login.example."),
        ),
        (
            "/callback/login.example?state=s1&error=access_denied&error_description=No%1B.%0D%0ATrace",
            Some("The provider refused the login: access_denied (No\\u{1b})."),
        ),
        ("/callback/login.example?state=s2&code=c", None),
        ("/callback/login.example?error=access_denied", None),
        ("/callback/login.example?state=s1", None),
        (
            "/callback/other.example?state=s1&code=c",
            Some("The answer comes from another provider than https://login.example."),
        ),
        ("c", None),
        ("/callback/login.example#state=s1&id_token=t", None),
    ] {
        let got = expected().code_in(address).map(|code| code.unwrap_or_else(|error| error.text));
        assert_eq!(got.as_deref(), wanted, "{address}");
    }
    for (address, wanted) in [
        ("/callback/login.example#id_token=t&state=s1", Some(Some("t"))),
        ("/callback/login.example#error=unsupported_response_type&state=s1", Some(None)),
        ("/callback/other.example#id_token=t&state=s1", Some(None)),
        ("/callback/login.example#id_token=t&state=s2", None),
        ("/callback/login.example?code=c&state=s1", None),
    ] {
        let got = Expected { is_implicit: true, ..expected() }.code_in(address).map(Result::ok);
        assert_eq!(got.as_ref().map(Option::as_deref), wanted, "{address}");
    }
}

#[tokio::test]
async fn a_stray_request_does_not_end_a_login_and_two_logins_get_different_ports() {
    let (listener, second) = (Listener::open().await.unwrap(), Listener::open().await.unwrap());
    let port = listener.port;
    assert_ne!(port, second.port);
    let get = async |query: &str| {
        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let request =
            format!("GET /callback/login.example?{query} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let browser = async { (get("state=s2&code=bad").await, get("state=s1&code=good").await) };
    let (code, (stray, right)) = tokio::join!(listener.code(expected(), None), browser);
    assert_eq!(code.unwrap(), "good");
    assert!(stray.starts_with("HTTP/1.1 400") && right.contains("return to the terminal"), "{stray}{right}");
}

fn identity(expires_ms: Millis) -> Identity {
    let (admin, groups) = ("sso-ana-aaaaaaaaaa".parse().unwrap(), vec!["ops".parse().unwrap()]);
    Identity { admin, username: "ana@acme.example".into(), groups, role: Some(Role::Operator), expires_ms }
}

fn site(number: u8) -> SiteId {
    SiteId(Digest([number; 32]))
}

fn login(seed: u8, sites: &[u8], expires: Millis) -> SsoLogin {
    let key = SecretKey::from_bytes(&[seed; 32]).public_key();
    let token = example::token(1, &json!({"iss": ISSUER, "nonce": nonce(&key, None)}));
    SsoLogin {
        v: 1,
        key,
        made_ms: Millis(seed.into()),
        provider: client(ISSUER, "qb-cli"),
        identity: identity(expires),
        sites: sites.iter().copied().map(site).collect(),
        secrets: Secrets::new(&[seed; 32], token.into(), None),
    }
}

/// The context of a computer with the sites s1, s2 and s3. Only s3 has a key of its own.
fn computer(folder: &tempfile::TempDir, flags: &[&str]) -> Ctx {
    let path = folder.path().join("config.toml");
    let entry = |n: u8| format!("[site.s{n}]\nid = \"{}\"\ncharter = \"none\"\n", site(n));
    std::fs::write(&path, [entry(1), entry(2), entry(3), "key = \"mine\"\n".into()].concat()).unwrap();
    let cli = parse(["qb", "--config", path.to_str().unwrap()].iter().chain(flags)).unwrap();
    Ctx::new(cli.globals, &|_| None).unwrap()
}

/// The key with which a signature for a site is made, by the credential in that signature.
fn signer(ctx: &Ctx, site: &str) -> Result<PublicKey, CliError> {
    let site = ctx.site(&site.parse().unwrap())?;
    let key = ctx.open_key(&ctx.key_name(&site)?, Kind::Admin, &site.name)?;
    Ok(Credential::of(&key.sign(Envelope::sign(Purpose::Intent, b"{}".to_vec(), &[]))?).unwrap().key())
}

#[test]
fn a_login_signs_until_it_expires_or_is_replaced_and_an_own_key_comes_first() {
    let folder = tempfile::tempdir().unwrap();
    let (ctx, later) = (computer(&folder, &[]), now().plus(HOUR));
    assert!(signer(&ctx, "s1").unwrap_err().lines().join(" ").contains("qb login"));
    let (all, one) = (login(1, &[1, 2, 3], later), login(2, &[1], later));
    all.save(&ctx.paths).unwrap();
    one.save(&ctx.paths).unwrap();
    assert_eq!((signer(&ctx, "s1"), signer(&ctx, "s2")), (Ok(one.key), Ok(all.key)));
    assert_eq!(ctx.key_name(&ctx.site(&"s3".parse().unwrap()).unwrap()).unwrap().as_str(), "mine");
    assert_eq!(signer(&computer(&folder, &["--key", "sso"]), "s3"), Ok(all.key));

    login(3, &[1], Millis(1)).save(&ctx.paths).unwrap();
    let expired = signer(&ctx, "s1").unwrap_err();
    assert!(
        expired.text.contains("expired") && expired.remedy.as_deref() == Some("run qb login"),
        "{expired:?}"
    );
    assert_eq!(store::list(&ctx.paths).len(), 2);

    assert_eq!(store::remove(&ctx.paths, Some(site(1))).unwrap().len(), 1);
    assert!(signer(&ctx, "s1").unwrap_err().text.contains("no key"));
    assert_eq!(signer(&ctx, "s2"), Ok(all.key));
    store::remove(&ctx.paths, None).unwrap();
    assert!(store::list(&ctx.paths).is_empty());
}

#[test]
#[cfg(unix)]
fn a_login_that_is_readable_or_damaged_is_refused_and_the_next_one_replaces_it() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = tempfile::tempdir().unwrap();
    let (ctx, later) = (computer(&folder, &[]), now().plus(HOUR));
    login(1, &[1], later).save(&ctx.paths).unwrap();
    let path = store::list(&ctx.paths).remove(0).0;
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    std::fs::write(&path, "{").unwrap();
    assert!(signer(&ctx, "s1").unwrap_err().text.contains("is damaged"));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert!(signer(&ctx, "s1").unwrap_err().text.contains("Other users can read"));
    login(2, &[1], later).save(&ctx.paths).unwrap();
    assert!(signer(&ctx, "s1").is_ok() && !path.exists());
}

#[test]
fn a_revocation_finds_people_and_keys_in_signed_orders() {
    let signed = [
        ("sso-ana-aaaaaaaaaa", "ana@acme.example", 1, 50),
        ("sso-ana-b-aaaaaaaaaa", "ana.b@acme.example", 2, 2),
        ("sso-ana-cccccccccc", "ana@acme.example", 3, 1),
        ("sso-vic-dddddddddd", "vic@acme.example", 4, 1),
    ]
    .map(|(admin, username, key, hours)| {
        let at = Millis(NOW.0 - hours * HOUR);
        let (admin, username, key) = (admin.parse().unwrap(), username.into(), PublicKey([key; 32]));
        let (role, class) = (Some(Role::Operator), KeyClass::Cli);
        (Person { admin, username, groups: vec![], role, class, key, issued: at, expires: at }, at)
    });
    for (line, wanted) in [
        ("VIC@acme.example", "sso-vic-dddddddddd {}"),
        ("sso-dev-eeeeeeeeee --compromised", "sso-dev-eeeeeeeeee {}"),
        ("ana@acme.example --compromised", "sso-ana-aaaaaaaaaa {1, 2}; sso-ana-cccccccccc {3}"),
        ("sso-ana-aaaaaaaaaa --compromised --since 2d", "sso-ana-aaaaaaaaaa {2}"),
        ("ana", "The verified audit log has no order by ana."),
    ] {
        let Ok(SsoCommand::Revoke(args)) = verb(&format!("revoke {line}")) else { panic!("{line}") };
        let got = revoke::people(&args, &signed, NOW).map(|all| {
            let keys = |keys: &BTreeSet<PublicKey>| BTreeSet::from_iter(keys.iter().map(|key| key.0[0]));
            Vec::from_iter(all.iter().map(|(name, all)| format!("{name} {:?}", keys(all)))).join("; ")
        });
        assert_eq!(got.unwrap_or_else(|error| error.text), wanted);
    }
}
