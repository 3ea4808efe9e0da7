//! The record of a node's admission on disk, so that it finds its site again after a restart: the intent that
//! admitted it, and the last known addresses of members. The intent is verified at every start. This file
//! also verifies revocations.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use qb_model::NodeId;
use qb_model::action::Action;
use qb_model::assignment::{Citation, signed_intent};
use qb_model::charter::Charter;
use qb_model::judge::{verify_author, verify_logged};
use qb_model::token::{Entry, TokenError};
use qb_model::trust::{TrustEntry, TrustState, replay_log, retrace_log};
use serde::{Deserialize, Serialize};

use crate::context::files;
use crate::context::files::FileError;
use crate::messages::Admit;

/// Largest size of the file in bytes: an admission, and the addresses of members once more.
const MAX_BYTES: u64 = 2 * qb_mesh::limits::ADMIT_BODY as u64;

/// The content of the file `membership`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Membership {
    /// Version of the format: 1.
    pub v: u8,
    /// The admission of this node; `None` before it, and on a founder.
    pub admit: Option<Admit>,
    /// On a founder, the envelope of the founding intent. The node refuses any other, and resumes an
    /// interrupted founding with it.
    pub founding: Option<Vec<u8>>,
    /// The last known mesh addresses of members, as text.
    pub addresses: Vec<(NodeId, Vec<String>)>,
    /// The last known voters.
    pub voters: Vec<NodeId>,
}

impl Default for Membership {
    /// The record of a node that was not admitted and has founded no site.
    fn default() -> Self {
        Self { v: 1, admit: None, founding: None, addresses: Vec::new(), voters: Vec::new() }
    }
}

impl Membership {
    /// Reads the file; `None` if it does not exist or is damaged.
    pub fn read(path: &Path) -> Result<Option<Self>, FileError> {
        let Some(bytes) = files::read_bounded(path, MAX_BYTES)? else { return Ok(None) };
        match postcard::from_bytes::<Self>(&bytes) {
            Ok(record) if record.v == 1 => Ok(Some(record)),
            _ => {
                // The site sends the admission again when this node knocks, so a damaged file is no reason to
                // stop.
                tracing::warn!(path = %path.display(), "the membership file is damaged: this node asks the site to admit it again");
                Ok(None)
            }
        }
    }

    /// Writes the file.
    pub fn write(&self, path: &Path) -> Result<(), FileError> {
        let bytes = postcard::to_vec(self).unwrap_or_default();
        files::write_atomic(path, &bytes, 0o600)
    }

    /// The last known addresses of members, parsed.
    pub fn known_addresses(&self) -> BTreeMap<NodeId, Vec<SocketAddr>> {
        parse_addresses(&self.addresses)
    }
}

/// Parses addresses of members. Invalid ones are left out.
pub fn parse_addresses(texts: &[(NodeId, Vec<String>)]) -> BTreeMap<NodeId, Vec<SocketAddr>> {
    texts.iter().map(|(node, list)| (*node, list.iter().filter_map(|a| a.parse().ok()).collect())).collect()
}

/// Why an admission is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the admission is not valid: {0}")]
pub struct AdmitError(String);

/// Verifies that an admin authorized this node: someone whose rights follow from the charter in this node's
/// own enrolment file.
pub fn verify_admit(admit: &Admit, charter: &[u8], this_node: NodeId) -> Result<(), AdmitError> {
    check_admit(admit, &replay_trust(charter, &admit.trust_log).map_err(AdmitError)?, this_node)
}

/// Checks that a stored admission still fits this node's key and enrolment file. Its trust log was verified before it was stored.
pub fn verify_stored_admit(admit: &Admit, charter: &[u8], this_node: NodeId) -> Result<(), AdmitError> {
    let charter = Charter::verify(charter).map_err(|e| AdmitError(e.to_string()))?;
    let trust = retrace_log(&charter, &admit.trust_log).map_err(|e| AdmitError(e.to_string()))?;
    check_admit(admit, &trust, this_node)
}

fn check_admit(admit: &Admit, trust: &TrustState, this_node: NodeId) -> Result<(), AdmitError> {
    let fail = |e: String| AdmitError(e);
    if Entry::is_one(&admit.envelope) {
        return verify_token_entry(&admit.envelope, trust, this_node);
    }
    let envelope = qb_model::envelope::Envelope::parse(&admit.envelope).map_err(|e| fail(e.to_string()))?;
    let cites = Citation { digest: envelope.digest(), index: admit.index };
    // The time at which the site accepted the intent is not known here. The time at which it was signed
    // serves as well, since the question is who signed it.
    let intent = qb_model::intent::Intent::parse(envelope.payload()).map_err(|e| fail(e.to_string()))?;
    let at = intent.issued_ms;
    let intent = signed_intent(&admit.envelope, trust, &cites, at).map_err(fail)?;
    match intent.action {
        Action::NodeAuthorize { nodes } | Action::SiteFound { nodes }
            if nodes.iter().any(|n| n.node == this_node) =>
        {
            Ok(())
        }
        _ => Err(fail("its intent does not authorize this node".into())),
    }
}

/// Verifies that this node used a join token that an admin created. The site has already checked that the
/// token had not expired and had uses left; this node cannot check that.
fn verify_token_entry(envelope: &[u8], trust: &TrustState, this_node: NodeId) -> Result<(), AdmitError> {
    let fail = |e: TokenError| AdmitError(e.to_string());
    let entry = Entry::open(envelope).map_err(fail)?;
    if entry.node() != this_node {
        return Err(AdmitError("its join token was used for another node".into()));
    }
    entry.verify(trust, entry.said().minted_at).map(drop).map_err(fail)
}

/// Why a revocation is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the revocation is not valid: {0}")]
pub struct RevokedError(String);

/// The claim of another machine that this node was revoked.
#[derive(Debug, Clone, Copy)]
pub struct RevocationClaim<'a> {
    /// Envelope of the intent that revokes the node.
    pub envelope: &'a [u8],
    /// The trust log that says who may sign such an intent.
    pub trust_log: &'a [TrustEntry],
}

/// Verifies that admins with the right to do so revoked this node. The claim may come from anybody, such as a
/// relay or an unknown machine at a known address. So the intent is judged as the site would judge it. The
/// trust log must contain `floor`, the head of the newest trust log that this node has verified. Otherwise an
/// admin who was removed could present an old log that ends before the removal. A login by single sign-on must
/// still be valid at `now`, because people who have left the company could backdate an intent.
///
/// # Errors
/// The revocation is not valid, or concerns another node.
pub fn verify_revoked(
    claim: RevocationClaim<'_>,
    charter: &[u8],
    floor: &TrustState,
    this_node: NodeId,
    now: qb_model::Millis,
) -> Result<qb_model::action::RevokeMode, RevokedError> {
    let fail = |e: String| RevokedError(e);
    let trust = replay_trust(charter, claim.trust_log).map_err(fail)?;
    if !trust.extends(floor) {
        return Err(fail("its trust log is older than the one that this node has verified".into()));
    }
    let parsed = qb_model::envelope::Envelope::parse(claim.envelope).map_err(|e| fail(e.to_string()))?;
    let intent = qb_model::intent::Intent::parse(parsed.payload()).map_err(|e| fail(e.to_string()))?;
    // The time at which the site accepted the intent is not known here. It is judged as of its signing.
    let verified =
        verify_logged(&trust, claim.envelope, intent.issued_ms).map_err(|e| fail(e.to_string()))?;
    if trust.is_sso_name(&intent.by) {
        verify_author(&trust, claim.envelope, now.max(intent.issued_ms)).map_err(|e| fail(e.to_string()))?;
    }
    match verified.intent().action {
        Action::NodeRevoke { node, then } if node == this_node => Ok(then),
        _ => Err(fail("its intent does not revoke this node".into())),
    }
}

fn replay_trust(charter: &[u8], log: &[TrustEntry]) -> Result<TrustState, String> {
    let charter = Charter::verify(charter).map_err(|e| e.to_string())?;
    replay_log(&charter, log).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use qb_model::Digest;

    use super::*;
    use qb_model::action::{AuthorizedNode, KeyClass, NewKey, RevokeMode, RevokeReason, Role};
    use qb_model::charter::{CharterBody, Founder};
    use qb_model::dsse::{SecretKey, Signer as _};
    use qb_model::intent::{Anchor, Expect, Intent};
    use qb_model::{Millis, Nonce16, SiteId};

    const ISSUED: Millis = Millis(1_800_000_000_000);

    fn key(n: u8) -> SecretKey {
        SecretKey::from_bytes(&[n; 32])
    }

    fn node(n: u8) -> NodeId {
        NodeId(key(n).public_key().0)
    }

    /// A charter whose only admin has key 1.
    fn charter() -> Vec<u8> {
        let keys = vec![NewKey { key: key(1).public_key(), class: KeyClass::Cli, expires_ms: None }];
        let body = CharterBody {
            v: 1,
            name: "lyon".parse().unwrap(),
            nonce: Nonce16([3; 16]),
            founders: vec![Founder { admin: "mira".parse().unwrap(), name: "Mira".into(), keys }],
            recovery: None,
            relays: Vec::new(),
            issued_ms: ISSUED,
        };
        body.sign(&[&key(1)]).to_bytes()
    }

    /// An intent of Mira's.
    fn of_mira(site: SiteId, action: Action) -> Intent {
        Intent {
            v: 1,
            site,
            id: "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap(),
            by: "mira".parse().unwrap(),
            issued_ms: ISSUED,
            expires_ms: ISSUED.plus(600_000),
            anchor: Anchor { index: 1, hash: Digest([8; 32]) },
            after: None,
            expect: Vec::new(),
            action,
            note: None,
        }
    }

    /// An admission by the intent of whoever has key `by`, for node `who`.
    fn admit(charter: &[u8], by: u8, who: u8) -> Admit {
        let site = Charter::verify(charter).unwrap().site_id();
        let (host, knock) = ("n".parse().unwrap(), Digest([9; 32]));
        let intent = of_mira(
            site,
            Action::NodeAuthorize { nodes: vec![AuthorizedNode { node: node(who), host, knock }] },
        );
        let envelope = intent.sign(&[&key(by)]).unwrap().to_bytes();
        Admit { envelope, index: 7, trust_log: Vec::new(), members: Vec::new(), voters: Vec::new() }
    }

    /// An admission by a join token that `by` created, for node `who`, confirmed by voter 9.
    fn verify_token_entry(charter: &[u8], by: u8, minted: u8, used: u8, who: u8) -> Admit {
        use qb_model::statement::{Statement as _, TokenEntry, TokenUse};
        let site = Charter::verify(charter).unwrap().site_id();
        let mint = Action::TokenMint {
            token: key(minted).public_key(),
            uses: 1,
            expires_ms: ISSUED.plus(600_000),
            host: None,
            addresses: Vec::new(),
            labels: Vec::new(),
        };
        let intent = of_mira(site, mint);
        let use_of =
            TokenUse { v: 1, site, node: node(who), voter: node(9), nonce: qb_model::Nonce([1; 32]) };
        let entry = TokenEntry {
            v: 1,
            site,
            voter: node(9),
            token_use: use_of.sign(&key(used)),
            host: "n".parse().unwrap(),
            address: "127.0.0.1".into(),
            knock: Digest([9; 32]),
            mint_index: 7,
            minted_at: ISSUED,
            mint: intent.sign(&[&key(by)]).unwrap().to_bytes(),
        };
        let envelope = qb_model::token::sign_entry(&entry, &key(9));
        Admit { envelope, index: 8, trust_log: Vec::new(), members: Vec::new(), voters: Vec::new() }
    }

    /// A trust log with these changes by Mira, one after the other.
    fn log(charter: &[u8], changes: &[Action]) -> Vec<TrustEntry> {
        let mut log: Vec<TrustEntry> = Vec::new();
        for (number, action) in (2..).zip(changes) {
            let trust = replay_trust(charter, &log).unwrap();
            let mut intent = of_mira(trust.site(), action.clone());
            intent.id = format!("01JD00000000000000000000{number:02}").parse().unwrap();
            intent.expect = vec![Expect::Trust { hash: trust.head() }];
            let envelope = intent.sign(&[&key(1)]).unwrap();
            let (digest, envelope) = (envelope.digest(), envelope.to_bytes());
            log.push(TrustEntry { parent: trust.head(), digest, index: number, log_time: ISSUED, envelope });
        }
        log
    }

    /// Adds an admin whose id is `who` with key `n`.
    fn add(who: &str, role: Role, n: u8, class: KeyClass) -> Action {
        let expires_ms = (class == KeyClass::Browser).then(|| ISSUED.plus(86_400_000));
        let keys = vec![NewKey { key: key(n).public_key(), class, expires_ms }];
        Action::AdminAdd { admin: who.parse().unwrap(), name: who.into(), role, keys }
    }

    #[test]
    fn a_login_that_has_ended_cannot_backdate_a_revocation() {
        use qb_model::sso::{Credential, example, nonce};
        let (charter, issuer) = (charter(), "https://login.example");
        let provider = serde_json::json!({
            "issuer": issuer, "cli_client": "qb", "cli_client_secret": null, "portal_client": null, "portal_flow": "code",
            "scopes": [], "username_claim": "sub", "valid_for_s": null, "machines": [], "ca_certificates": [],
            "groups": [{"name": "ops", "claim": "groups", "value": "ops", "role": "operator"}],
        });
        let provider = serde_json::from_value(provider).unwrap();
        let trust_log = &log(&charter, &[Action::SsoSet { provider, keys: vec![example::key(1)] }]);
        let (trust, public, at) =
            (replay_trust(&charter, trust_log).unwrap(), key(7).public_key(), ISSUED.0 / 1_000);
        let claims = serde_json::json!({
            "iss": issuer, "aud": "qb", "sub": "ana", "groups": ["ops"], "iat": at, "exp": at + 60, "nonce": nonce(&public, None),
        });
        let credential = Credential::new(public, None, &example::token(1, &claims)).unwrap();
        let mut intent = of_mira(trust.site(), Action::NodeRevoke { node: node(5), then: RevokeMode::Wipe });
        intent.by = trust.sso_person(&credential, ISSUED).unwrap().admin;
        let mut envelope = intent.sign(&[]).unwrap();
        credential.sign(&mut envelope, &key(7));
        let claim = RevocationClaim { envelope: &envelope.to_bytes(), trust_log };
        let judge = |now| verify_revoked(claim, &charter, &trust, node(5), now);
        assert_eq!(judge(ISSUED.plus(59_000)), Ok(RevokeMode::Wipe));
        assert!(judge(ISSUED.plus(60_000)).is_err());
    }

    #[test]
    fn only_who_may_revoke_puts_this_node_out() {
        let charter = charter();
        let remove =
            Action::AdminRemove { admin: "olaf".parse().unwrap(), reason: RevokeReason::Compromised };
        let all = log(
            &charter,
            &[
                add("vera", Role::Viewer, 2, KeyClass::Cli),
                add("olaf", Role::Operator, 3, KeyClass::Cli),
                add("bert", Role::Operator, 4, KeyClass::Browser),
                remove,
            ],
        );
        let head = |log: &[TrustEntry]| replay_trust(&charter, log).unwrap();
        let revocation = |by: &str, n: u8, who: u8| {
            let mut intent = of_mira(
                Charter::verify(&charter).unwrap().site_id(),
                Action::NodeRevoke { node: node(who), then: RevokeMode::Wipe },
            );
            intent.by = by.parse().unwrap();
            intent.sign(&[&key(n)]).unwrap().to_bytes()
        };
        let judge = |by: &str, n: u8, who: u8, trust_log: &[TrustEntry], floor: &TrustState| {
            let claim = RevocationClaim { envelope: &revocation(by, n, who), trust_log };
            verify_revoked(claim, &charter, floor, node(5), qb_model::Millis(0))
        };
        let (newest, none) = (head(&all), head(&[]));
        assert_eq!(judge("mira", 1, 5, &all, &newest), Ok(RevokeMode::Wipe));
        assert_eq!(
            judge("mira", 1, 5, &all, &none),
            Ok(RevokeMode::Wipe),
            "the node's own trust log is older"
        );
        assert_eq!(
            judge("olaf", 3, 5, &all[..3], &none),
            Ok(RevokeMode::Wipe),
            "he was still an operator in this log"
        );
        for (what, judged) in [
            ("a viewer", judge("vera", 2, 5, &all, &newest)),
            ("a key of a browser", judge("bert", 4, 5, &all, &newest)),
            ("one who was removed", judge("olaf", 3, 5, &all, &newest)),
            ("one who was removed, with the log before that", judge("olaf", 3, 5, &all[..3], &newest)),
            ("an owner, with an old log", judge("mira", 1, 5, &all[..3], &newest)),
            ("nobody", judge("mira", 9, 5, &all, &newest)),
            ("another node", judge("mira", 1, 6, &all, &newest)),
        ] {
            assert!(judged.is_err(), "{what}: {judged:?}");
        }
    }

    #[test]
    fn only_a_token_that_an_admin_minted_lets_this_node_in() {
        let charter = charter();
        assert_eq!(verify_admit(&verify_token_entry(&charter, 1, 20, 20, 5), &charter, node(5)), Ok(()));
        for (what, admit) in [
            ("minted by nobody", verify_token_entry(&charter, 2, 20, 20, 5)),
            ("another token", verify_token_entry(&charter, 1, 20, 21, 5)),
            ("for another node", verify_token_entry(&charter, 1, 20, 20, 6)),
        ] {
            assert!(verify_admit(&admit, &charter, node(5)).is_err(), "{what}");
        }
    }

    #[test]
    fn only_an_admin_of_this_charter_lets_this_node_in() {
        let charter = charter();
        assert_eq!(verify_admit(&admit(&charter, 1, 5), &charter, node(5)), Ok(()));
        for (what, admit) in [
            ("signed by nobody's key", admit(&charter, 2, 5)),
            ("for another node", admit(&charter, 1, 6)),
            ("no intent", Admit { envelope: b"{}".to_vec(), ..admit(&charter, 1, 5) }),
            ("a trust log of somebody else's", {
                let mut admit = admit(&charter, 1, 5);
                let (parent, digest) = (Digest([1; 32]), Digest([2; 32]));
                let envelope = admit.envelope.clone();
                let entry =
                    qb_model::trust::TrustEntry { parent, digest, index: 2, log_time: ISSUED, envelope };
                admit.trust_log.push(entry);
                admit
            }),
        ] {
            assert!(verify_admit(&admit, &charter, node(5)).is_err(), "{what}");
        }
    }
}
