//! Certificates and bindings for people who use single sign-on.

#![allow(clippy::unwrap_used)]

use qb_model::action::Action;
use qb_model::assignment::Citation;
use qb_model::assignment::history::Owner;
use qb_model::document::{Document as _, Grant, GrantScope, GrantTarget};
use qb_model::dsse::Signer as _;
use qb_model::envelope::Envelope;
use qb_model::ids::{Digest, Millis, Nonce16, PublicKey};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::sso::{self, example};
use qb_model::trust::{TrustEntry, required};
use rcgen::{CertificateParams, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::tests::{Machine, charter, cluster, key};
use super::{AccessError, BindingsRequest, CitedIntent, Credential, CredentialRequest, TrustGrounds};
use crate::host::clock;
use crate::security::tls::pki;

const ISSUER: &str = "https://login.example";
const OWNER: u8 = 1;
const LOGIN_S: u64 = 600;

/// The trust log of a site, and the number of its last record.
struct Site {
    log: Vec<TrustEntry>,
    index: u64,
}

impl Site {
    /// A site whose provider has operators, viewers, and two groups without a role.
    fn new() -> Self {
        let mut site = Self { log: Vec::new(), index: 1 };
        site.set_groups(&[
            ("bank", None),
            ("ops", Some("operator")),
            ("shop", None),
            ("support", Some("viewer")),
        ]);
        site
    }

    fn head(&self) -> Digest {
        self.log.last().map_or(charter().0.site_id().0, TrustEntry::head)
    }

    fn grounds(&self) -> TrustGrounds {
        TrustGrounds { charter: charter().1, trust_log: self.log.clone() }
    }

    fn sign(&mut self, signer: u8, action: Value) -> CitedIntent {
        let (action, at): (Action, _) = (serde_json::from_value(action).unwrap(), clock::now());
        let intent = Intent {
            v: 1,
            site: charter().0.site_id(),
            id: "01J00000000000000000000000".parse().unwrap(),
            by: "olga".parse().unwrap(),
            issued_ms: at,
            expires_ms: at.plus(60_000),
            anchor: Anchor { index: self.index, hash: Digest([9; 32]) },
            after: None,
            expect: Vec::from_iter(
                required(&action).names_trust.then(|| Expect::Trust { hash: self.head() }),
            ),
            action,
            note: None,
        };
        let envelope = intent.sign(&[&key(signer)]).unwrap();
        self.index += 1;
        CitedIntent {
            envelope: envelope.to_bytes(),
            cites: Citation { digest: envelope.digest(), index: self.index },
            at,
        }
    }

    fn change_trust(&mut self, action: Value) {
        let (parent, CitedIntent { envelope, cites, at }) = (self.head(), self.sign(OWNER, action));
        self.log.push(TrustEntry {
            parent,
            digest: cites.digest,
            index: cites.index,
            log_time: at,
            envelope,
        });
    }

    /// At the provider, each group is called `system:NAME`.
    fn set_groups(&mut self, groups: &[(&str, Option<&str>)]) {
        let group = |(name, role): &(&str, Option<&str>)| json!({"name": name, "claim": "groups", "value": format!("system:{name}"), "role": role});
        let provider = json!({
            "issuer": ISSUER, "cli_client": "qb-cli", "cli_client_secret": null, "portal_client": "qb-portal",
            "portal_flow": "code", "scopes": [], "username_claim": "name", "valid_for_s": null,
            "groups": Vec::from_iter(groups.iter().map(group)), "machines": [], "ca_certificates": [],
        });
        self.change_trust(json!({"sso.set": {"provider": provider, "keys": [example::key(1)]}}));
    }

    fn grant(&mut self, signer: u8, cluster: &str, group: &str, until: Option<Millis>) -> CitedIntent {
        let grant = json!({
            "cluster": cluster, "admin": format!("group-{group}"), "namespace": "shop", "role": "edit", "until_ms": until,
        });
        self.sign(signer, json!({"cluster.grant": grant}))
    }

    /// The request of somebody who has just logged in, and when that login ends.
    fn request(&self, name: &str, groups: &[&str], client: &str) -> (CredentialRequest, Millis) {
        let (secret, now, mut nonce) = (key(40), clock::now(), [0; 16]);
        getrandom::fill(&mut nonce).unwrap();
        let (site, issued_s) = (charter().0.site_id(), now.0 / 1_000);
        let claims = json!({
            "iss": ISSUER, "aud": client, "sub": name, "name": name, "iat": issued_s, "exp": issued_s + LOGIN_S,
            "nonce": sso::nonce(&secret.public_key(), Some(site)),
            "groups": Vec::from_iter(groups.iter().map(|group| format!("system:{group}"))),
        });
        let login =
            sso::Credential::new(secret.public_key(), Some(site), &example::token(1, &claims)).unwrap();
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let request = CertificateParams::default().serialize_request(&pair).unwrap().der().to_vec();
        let mut grant: Envelope = Grant {
            v: 1,
            site,
            scope: GrantScope::Cluster(cluster()),
            target: GrantTarget::Certificate(Digest(Sha256::digest(&request).into())),
            admin_key: secret.public_key(),
            client_key: PublicKey([3; 32]),
            issued_ms: now,
            expires_ms: now.plus(60_000),
            nonce: Nonce16(nonce),
        }
        .sign(&[]);
        login.sign(&mut grant, &secret);
        let (grant, grounds) = (grant.to_bytes(), self.grounds());
        let request = CredentialRequest { cluster: cluster(), grant, request, grounds, role_grant: None };
        (request, Millis((issued_s + LOGIN_S) * 1_000))
    }

    fn developer(&self, role_grant: Option<&CitedIntent>) -> CredentialRequest {
        CredentialRequest { role_grant: role_grant.cloned(), ..self.request("dev", &["shop"], "qb-cli").0 }
    }
}

/// The subject of a certificate that its authority has signed, and its end.
fn read(credential: &Credential) -> (String, Millis) {
    let der = CertificateDer::from_pem_slice(credential.certificate.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(credential.authority.as_bytes()).unwrap()).unwrap();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.into(), pki::provider()).build().unwrap();
    verifier.verify_client_cert(&der, &[], UnixTime::now()).unwrap();
    let (_, parsed) = X509Certificate::from_der(&der).unwrap();
    (
        parsed.subject().to_string(),
        Millis(u64::try_from(parsed.validity().not_after.timestamp()).unwrap() * 1_000),
    )
}

#[tokio::test]
async fn a_certificate_has_the_sites_names_and_ends_with_the_login() {
    let (machine, site) = (Machine::new().await, Site::new());
    let (request, login_ends) =
        site.request("system:node:a b", &["masters", "ops", "shop", "support"], "qb-cli");
    let credential = machine.exec.certify(request).await.unwrap();
    let subject =
        "CN=qb:sso:system:node:a%20b, O=qb:group:ops, O=qb:group:shop, O=qb:group:support, O=qb:operator";
    assert_eq!(read(&credential), (subject.to_owned(), login_ends));
    assert_eq!(credential.expires, login_ends);
}

#[tokio::test]
async fn a_login_of_a_page_or_of_a_removed_provider_gets_no_certificate() {
    let (machine, mut site) = (Machine::new().await, Site::new());
    let code = async |request: CredentialRequest| match machine.exec.certify(request).await {
        Err(AccessError::Grant(why)) => why.code(),
        other => panic!("{other:?}"),
    };
    assert_eq!(code(site.request("ana", &["ops"], "qb-portal").0).await, "key_class");
    assert_eq!(code(site.request("ana", &["masters"], "qb-cli").0).await, sso::LoginError::NoGroup.code());
    let (earlier, _) = site.request("ana", &["ops"], "qb-cli");
    site.change_trust(json!({"sso.remove": {"issuer": ISSUER}}));
    assert_eq!(code(site.request("ana", &["ops"], "qb-cli").0).await, sso::LoginError::NoProvider.code());
    assert!(matches!(machine.exec.certify(earlier).await, Err(AccessError::Order(_))), "an older trust log");
}

#[tokio::test]
async fn a_developer_needs_a_grant_in_force_for_one_of_their_groups() {
    let (machine, mut site) = (Machine::new().await, Site::new());
    let refusal =
        async |request: CredentialRequest| machine.exec.certify(request).await.unwrap_err().to_string();
    let ended = site.grant(OWNER, "clus100", "shop", Some(Millis(1)));
    let of_others = site.grant(OWNER, "clus100", "bank", None);
    for cited in [None, Some(&ended), Some(&of_others)] {
        assert!(
            refusal(site.developer(cited))
                .await
                .starts_with("none of your groups has a role in cluster clus100")
        );
    }
    let (elsewhere, unsigned) =
        (site.grant(OWNER, "clus200", "shop", None), site.grant(9, "clus100", "shop", None));
    assert!(refusal(site.developer(Some(&elsewhere))).await.contains("does not grant a role in clus100"));
    assert!(refusal(site.developer(Some(&unsigned))).await.starts_with("the intent is refused"));

    let own = site.grant(OWNER, "clus100", "shop", None);
    let credential = machine.exec.certify(site.developer(Some(&own))).await.unwrap();
    assert_eq!(read(&credential).0, "CN=qb:sso:dev, O=qb:group:shop");

    // The agent reports that the site no longer has the grant, and cites it afterwards.
    let trust = machine.exec.admins(&site.grounds()).unwrap();
    let end = machine.exec.0.with_history(Owner::Cluster(&cluster()), &trust, |history| {
        history.end_grants(site.index + 1, &[]);
        Ok(())
    });
    end.unwrap();
    assert!(refusal(site.developer(Some(&own))).await.contains("already accepted a newer order"));
}

#[tokio::test]
async fn bindings_of_groups_follow_the_trust_log() {
    let (machine, mut site) = (Machine::new().await, Site::new());
    let grants = vec![site.grant(OWNER, "clus100", "shop", None)];
    let bound = |site: &Site| {
        let request = BindingsRequest { cluster: cluster(), grounds: site.grounds(), grants: grants.clone() };
        let verified = machine.exec.verify_bindings(&request).unwrap();
        Vec::from_iter(verified.grants.iter().map(|binding| format!("{} {}", binding.subject, binding.role)))
    };
    assert_eq!(bound(&site), ["qb:group:ops cluster-admin", "qb:group:support view", "qb:group:shop edit"]);
    site.set_groups(&[("ops", Some("viewer")), ("shop", None)]);
    assert_eq!(bound(&site), ["qb:group:ops view", "qb:group:shop edit"]);
    site.change_trust(json!({"sso.remove": {"issuer": ISSUER}}));
    assert_eq!(bound(&site), [""; 0]);
}
