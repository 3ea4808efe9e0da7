//! What a customer built on `qb-model` 0.3.0: a program that keeps a fleet's log, signs orders of feature level 3, and
//! verifies passkeys and logins. It compiles and works with every later version as it stands here: never change it.

use std::error::Error;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{
    Action, DrainChoices, FleetLimits, KeyClass, Label, NewKey, Role, SsoFlow, SsoGroup, SsoProvider,
};
use qb_model::charter::{Charter, CharterBody, Founder};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Entry, Founding, ListedSite};
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::step::{Order, Step};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::judge::verify_logged;
use qb_model::key::{KeyKind, verify_kind};
use qb_model::sso::{Credential, parse_jwks};
use qb_model::trust::TrustState;
use qb_model::{Millis, Nonce16, PublicKey, SiteId};

type Done<T = ()> = Result<T, Box<dyn Error>>;

const NOW: Millis = Millis(1_800_000_000_000);
const HOUR: u64 = 3_600_000;
/// A passkey, and its signature of the intent `{}`.
const PASSKEY: &str = "MP8QAZQ1iAzUlfdaF8_YO5ln2NCHliTsvwe1qw6qOko";
const ASSERTION: &str = "\
    Asz3qHvlyhbqwAiSPaseKLgSMQWqPM2ZGHBSIspdOnzG30lpqdqBIu5aGhg1OLq9UxBn+da3dPb08mlIqIpdWgoXKcg3J2NNjy99SjKb\
    NKakvKGQvHz4t+Yv+ZYVqJIDKSVoNQa4ZOd/EVhj1DOJsIrpd8VAMXCyAbmuXbBQyy3QLQUAAAAHeyJ0eXBlIjoid2ViYXV0aG4uZ2V0\
    IiwiY2hhbGxlbmdlIjoiU0VXNDJjbFRISV82QUZyNlEtTWRseFVZMGFTQzJDUG50dEgxMTZTU3ZsMCIsIm9yaWdpbiI6Imh0dHBzOi8v\
    cmVsYXkuZXhhbXBsZSIsImNyb3NzT3JpZ2luIjpmYWxzZX0=";
/// A provider's RSA key, and an ID token that it issued at [`NOW`] for the key of seed 66.
const MODULUS: &str = "\
    i1QSSzsNA0kPHMXBYbmSlHG8tEuSKAsC_BPkYYKTF4jzR3ZnZ6sME1h-ff1HakY4UW2Fh9h5HRXaY8PPz2cHbngEEvZHrMgeyTZ56Cy1\
    bWh9CPXsf4dxrMzkhKydctuIhn8M_h0QHf-DtA9lMKrNvI1G33VyS5PspsyIytpo9qyTX8yfirowZruW4A6Z_b8KbNB88fRdYVOrr0mI\
    ZzTlgyMcvCRtMAN5x4mnRuI5ntjRsmdlAnm43zm9UptAMrBOeQIVbN4u2bxWM7Er-F9wbndF2jyd6hF8m3KEaGSET7PWdGUvzwPAMjGJ\
    pGcwGGW2p3wwjcYU0bYSspbVBsA9hQ";
const TOKEN: &str = "\
    eyJhbGciOiAiUlMyNTYiLCAia2lkIjogInJzYS0yMDQ4In0.eyJpc3MiOiAiaHR0cHM6Ly9sb2dpbi5leGFtcGxlIiwgInN1YiI6ICJy\
    aXRhLTEiLCAiYXVkIjogInFiLWNsaSIsICJpYXQiOiAxODAwMDAwMDAwLCAiZXhwIjogMTgwMDAwMzYwMCwgIm5vbmNlIjogIkV5NXQw\
    S1loYTZEcU1FZEFyNncyOS1LTW0wMkJBNE90VlozVUtLanB6VDQiLCAiZW1haWwiOiAicml0YUBleGFtcGxlLmNvbSIsICJncm91cHMi\
    OiBbIms4cy1vcHMiXX0.VaCx7nQA_XEPxTx1RQ44nHp1ROAR7WbdVCS8DJxwhba0MkCPusL3986963PYYposIf6gKl1Z_-L4ekoxRkT2\
    nRjbSZwLQZvGLAtLmFkwcisRWoU-h5IUlfbPVSFREpz2SsoYIv-GAEBPQ44Er0r2CABXLJ2KlQlNPvMp4OdO3qRj5wcXfGsRCbrWDXrh\
    pMU6VG_3lJMMOT4_TRIS67MgbA2fa0WrxlorP2Wap0Z_Xrq7hrOZjqD2ZpDY1g9LrfkH9jVgAs2hOnQ_v4r_NIbDWhOku02aYQncKGtZ\
    KLZJEUzUoar6EG9j9Pk9VHghirRQjvUqVGiUexieTaltAcpL5g";

/// Signs and verifies one document of each new kind.
///
/// # Errors
/// Something does not verify.
pub(crate) fn main() -> Done {
    let mira = SecretKey::from_bytes(&[1; 32]);
    let body = CharterBody {
        v: 1,
        name: "lyon".parse()?,
        nonce: Nonce16([7; 16]),
        founders: founders(&mira)?,
        recovery: None,
        relays: Vec::new(),
        issued_ms: NOW,
    };
    let charter = Charter::verify(&body.sign(&[&mira]).to_bytes())?;
    let (site, trust) = (charter.site_id(), TrustState::from_charter(&charter));
    let drains = Action::DrainSet(DrainChoices { force: Some(true), ..DrainChoices::default() });
    for (name, action) in [
        ("fleet.join", fleet(&mira, site)?),
        ("sso.set", sign_on()?),
        ("drain.set", Action::WithFields { order: Box::new(drains.clone()), fields: vec!["force".into()] }),
        ("proposal.open", Action::ProposalOpen { order: Box::new(drains) }),
    ] {
        let intent = Intent {
            v: 1,
            site,
            id: "01J0000000000000000000000A".parse()?,
            by: "mira".parse()?,
            issued_ms: NOW,
            expires_ms: NOW.plus(HOUR),
            anchor: Anchor::founding(site),
            after: None,
            expect: vec![Expect::Trust { hash: trust.head() }],
            action,
            note: None,
        };
        let sent = intent.sign(&[&mira])?.to_bytes();
        assert_eq!(verify_logged(&trust, &sent, NOW)?.intent().action.name(), name);
    }

    let (passkey, assertion) = (PASSKEY.parse::<PublicKey>()?, STANDARD.decode(ASSERTION)?);
    assert!(verify_kind(KeyKind::Passkey, Purpose::Intent, b"{}", &passkey, &assertion));
    assert!(!verify_kind(KeyKind::Passkey, Purpose::Intent, b"[]", &passkey, &assertion));
    Ok(())
}

fn founders(mira: &SecretKey) -> Done<Vec<Founder>> {
    let key = NewKey { key: mira.public_key(), class: KeyClass::Cli, expires_ms: None };
    Ok(vec![Founder { admin: "mira".parse()?, name: "Mira Okafor".into(), keys: vec![key] }])
}

/// Writes a fleet's log and verifies it from its id. Returns the order by which the site joins.
fn fleet(mira: &SecretKey, site: SiteId) -> Done<Action> {
    let founding = Founding {
        name: "acme".parse()?,
        nonce: Nonce16([8; 16]),
        founders: founders(mira)?,
        recovery: None,
    };
    let mut entries = vec![Entry::first("mira".parse()?, NOW, founding).sign(&[mira])?.to_bytes()];
    let mut log = FleetLog::new(&entries[0])?;
    let labels = vec![Label { key: "region".into(), value: "south".into() }];
    let listed = ListedSite { site, name: "lyon".parse()?, labels: labels.clone() };
    let order = Order {
        selector: "region=south".parse()?,
        expires_ms: NOW.plus(HOUR),
        steps: vec![Step::Do(Action::HealPause { paused: true })],
        parts: None,
        rollout: None,
        series: None,
        bandwidth_kbit: None,
    };
    assert!(order.selector.matches(&labels));
    let stranger = SecretKey::from_bytes(&[2; 32]);
    for body in [
        Body::Sites { set: vec![listed], remove: Vec::new() },
        Body::Order(Box::new(order)),
        Body::Pause { order: 2 },
    ] {
        let entry = log.next("mira".parse()?, NOW, body);
        assert!(log.check_new(&entry.sign(&[&stranger])?.to_bytes(), NOW).is_err());
        let signed = entry.sign(&[mira])?.to_bytes();
        log.append(&signed)?;
        entries.push(signed);
    }
    let read = FleetLog::replay(log.id(), &entries)?;
    assert!(read.head() == log.head() && read.sites().contains_key(&site));
    assert_eq!(read.orders().get(&2), Some(&OrderState::Paused));
    Ok(read.join(labels, FleetLimits { role: Role::Operator, refused: Vec::new() }))
}

/// Signs with a login, and verifies whose it is. Returns the order by which a site trusts the provider.
fn sign_on() -> Done<Action> {
    let jwks = format!(r#"{{"keys": [{{"kty": "RSA", "kid": "rsa-2048", "e": "AQAB", "n": "{MODULUS}"}}]}}"#);
    let keys = parse_jwks(jwks.as_bytes())?;
    let ops = SsoGroup {
        name: "ops".parse()?,
        claim: "groups".into(),
        value: "k8s-ops".into(),
        role: Some(Role::Operator),
    };
    let provider = SsoProvider {
        issuer: "https://login.example".into(),
        cli_client: Some("qb-cli".into()),
        cli_client_secret: None,
        portal_client: None,
        portal_flow: SsoFlow::Code,
        scopes: vec!["email".into()],
        username_claim: "email".into(),
        valid_for_s: None,
        groups: vec![ops],
        machines: Vec::new(),
        ca_certificates: Vec::new(),
    };
    let rita = SecretKey::from_bytes(&[66; 32]);
    let mut envelope = Envelope::sign(Purpose::Intent, b"{}".to_vec(), &[]);
    Credential::new(rita.public_key(), None, TOKEN)?.sign(&mut envelope, &rita);
    let credential = Credential::of(&envelope).ok_or("the envelope has no login")?;
    let person = provider.person(&keys, &credential, NOW)?;
    assert_eq!((person.username.as_str(), person.role), ("rita@example.com", Some(Role::Operator)));
    assert!(provider.person(&keys, &credential, NOW.plus(48 * HOUR)).is_err());
    Ok(Action::SsoSet { provider, keys })
}
