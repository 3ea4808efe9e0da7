#![allow(clippy::unwrap_used)]

use qb_model::action::{Action, AddonSecrets, NodeRole, PlacedNode, Placement, RevokeMode};
use qb_model::assignment::Citation;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::ids::{Millis, Name, NodeId};
use qb_model::intent::{Anchor, Intent};

use super::*;
use crate::host::cluster_dir::cluster_dir;
use crate::security::access::tests::{Machine, charter, cluster};
use crate::security::access::{CitedIntent, StandingUpdate, TrustGrounds};

const OWNER: u8 = 1;
const STRANGER: u8 = 2;
const DATA: &[u8] =
    br#"[{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db"},"data":{"k":"aW52ZW50ZWQ="}}]"#;

fn node(seed: u8) -> NodeId {
    NodeId(SecretKey::from_bytes(&[seed; 32]).public_key().0)
}

fn signed(seed: u8, action: Action) -> CitedIntent {
    let intent = Intent {
        v: 1,
        site: charter().0.site_id(),
        id: "01J8ZQ6K3V5T7W9X1Y3Z5A7B9C".parse().unwrap(),
        by: "olga".parse().unwrap(),
        issued_ms: Millis(1_000),
        expires_ms: Millis(3_600_000),
        anchor: Anchor { index: 1, hash: Digest([1; 32]) },
        after: None,
        expect: Vec::new(),
        action,
        note: None,
    };
    let envelope = intent.sign(&[&SecretKey::from_bytes(&[seed; 32])]).unwrap().to_bytes();
    CitedIntent { envelope, cites: Citation { digest: intent.digest(), index: 5 }, at: Millis(2_000) }
}

fn attach(cluster: Name, node: NodeId, role: NodeRole) -> Action {
    let placement = Placement::Explicit { nodes: vec![PlacedNode { node, role }] };
    Action::ClusterAttach { cluster, placement, ignore: None }
}

fn scope(addon: &str) -> SecretScope {
    SecretScope::addon(&cluster(), &addon.parse().unwrap())
}

/// A machine, and a secret of the add-on `shop` whose key it does not have yet.
struct Fixture {
    machine: Machine,
    key: DataKey,
    secret: ClusterSecret,
}

impl Fixture {
    async fn new() -> Self {
        let (key, scope) = (DataKey::generate().unwrap(), scope("shop"));
        let secret = ClusterSecret {
            key: key.id(&scope),
            check: Digest([0; 32]),
            data: qb_backup::data_lines(&key.encrypt(&scope, DATA).unwrap()),
            holders: vec![key.seal_to(charter().0.site_id(), &scope, node(20)).unwrap()],
        };
        Self { machine: Machine::new().await, key, secret }
    }

    fn request(&self, signer: u8, addon: &str) -> KeyRequest {
        let manifest = AddonSecrets { names: vec!["db".into()], sealed: self.secret.clone() }.lines();
        let action = Action::ClusterAddonSet { cluster: cluster(), addon: addon.parse().unwrap(), manifest };
        let grounds = TrustGrounds { charter: charter().1, trust_log: Vec::new() };
        KeyRequest { grounds, intent: signed(signer, action), key: self.secret.key }
    }

    fn store(&self, key: Option<&DataKey>) -> Result<(), String> {
        self.machine.exec.store_secret_key(&self.request(OWNER, "shop"), key)
    }

    fn dir(&self) -> Dir {
        self.machine.exec.0.root.sub(&cluster_dir(&cluster()).unwrap()).unwrap()
    }

    fn open(&self) -> Result<Vec<u8>, StepError> {
        open(&self.dir(), &scope("shop"), &self.secret, None).map(|data| data.to_vec())
    }
}

#[tokio::test]
async fn a_secret_waits_for_its_key_and_fails_with_a_remedy_if_nobody_has_it() {
    let f = Fixture::new().await;
    let has = || f.machine.exec.has_secret_key(&f.request(OWNER, "shop")).unwrap();
    assert!(!has() && f.open().unwrap_err().remedy.is_empty());
    f.store(None).unwrap();
    let lost = f.open().unwrap_err();
    assert_eq!(
        (&*lost.text, &*lost.remedy),
        ("no control plane node can open the secret of add-on shop", SET_AGAIN)
    );
    f.store(Some(&f.key)).unwrap();
    assert!(has() && f.open().unwrap() == DATA);
    let at = path(f.secret.key, "").unwrap();
    assert_eq!(f.dir().mode(&at).unwrap(), Some(0o600));
    // A damaged file counts as missing, so that the agent brings the key again.
    f.dir().write(&at, &[7; 32], 0o600).unwrap();
    assert!(!has() && f.open().unwrap_err().remedy.is_empty());
}

#[tokio::test]
async fn only_the_key_that_a_signed_order_names_is_stored() {
    let f = Fixture::new().await;
    assert!(f.store(Some(&DataKey::generate().unwrap())).unwrap_err().contains("not the one"));
    let store = |request: KeyRequest| f.machine.exec.store_secret_key(&request, Some(&f.key)).unwrap_err();
    assert!(store(f.request(STRANGER, "shop")).contains("the intent is refused"));
    assert!(store(f.request(OWNER, "blog")).contains("not the one"));
    assert!(store(KeyRequest { key: Digest([3; 32]), ..f.request(OWNER, "shop") }).contains("has no secret"));
    assert!(f.open().is_err());
}

#[tokio::test]
async fn changed_or_copied_data_does_not_open() {
    let f = Fixture::new().await;
    f.store(Some(&f.key)).unwrap();
    assert!(open(&f.dir(), &scope("blog"), &f.secret, None).is_err());
    let in_bundle = ClusterSecret { data: Vec::new(), ..f.secret.clone() };
    let file = qb_backup::encrypted_data(&f.secret).unwrap();
    assert_eq!(*open(&f.dir(), &scope("shop"), &in_bundle, Some(&file)).unwrap(), DATA);
    for (secret, file) in [
        (in_bundle.clone(), None),
        (in_bundle, Some(&file[1..])),
        (ClusterSecret { data: vec!["not base64".into()], ..f.secret.clone() }, None),
        (ClusterSecret { data: vec![f.secret.data[0][4..].to_owned()], ..f.secret.clone() }, None),
    ] {
        let error = open(&f.dir(), &scope("shop"), &secret, file).err().unwrap();
        assert_eq!(error.text, "the secret of add-on shop is missing or damaged");
    }
}

#[tokio::test]
async fn a_key_is_handed_only_to_a_signed_member_of_its_audience() {
    let (f, to) = (Fixture::new().await, node(30));
    let request = f.request(OWNER, "shop");
    let ask = |attached: CitedIntent| f.machine.exec.hand_over_secret_key(&request, (to, &attached));
    let attached = signed(OWNER, attach(cluster(), to, NodeRole::ControlPlane));
    assert_eq!(ask(attached.clone()), Ok(None));
    f.store(Some(&f.key)).unwrap();
    let holder = ask(attached.clone()).unwrap().unwrap();
    let opened =
        |seed| DataKey::open(charter().0.site_id(), (&scope("shop"), f.secret.key), &holder, &[seed; 32]);
    assert!(opened(30).is_some() && opened(31).is_none());

    for action in [
        attach(cluster(), to, NodeRole::Worker),
        attach(cluster(), node(31), NodeRole::ControlPlane),
        attach("red".parse().unwrap(), to, NodeRole::ControlPlane),
        Action::ClusterDetach { cluster: cluster(), nodes: vec![to] },
    ] {
        assert!(ask(signed(OWNER, action)).unwrap_err().starts_with("no signed order lets"));
    }
    let forged = signed(STRANGER, attach(cluster(), to, NodeRole::ControlPlane));
    assert!(ask(forged).unwrap_err().contains("the intent is refused"));
    let revocation = signed(OWNER, Action::NodeRevoke { node: to, then: RevokeMode::Wipe });
    f.machine.exec.record_standing(&request.grounds, &[StandingUpdate::Revocation(revocation)]).unwrap();
    assert_eq!(ask(attached), Err("the node was revoked".to_owned()));
}

#[test]
fn sealed_lines_are_read_only_whole_and_at_the_end() {
    let sealed =
        ClusterSecret { key: Digest([1; 32]), check: Digest([2; 32]), data: Vec::new(), holders: Vec::new() };
    let secrets = AddonSecrets { names: vec!["shop/db".into()], sealed };
    let lines = [vec!["kind: Service".to_owned()], secrets.lines()].concat();
    assert_eq!(AddonSecrets::split(&lines), (&lines[..1], Some(secrets)));
    for at in 1..lines.len() {
        let mut damaged = lines.clone();
        damaged[at].pop();
        assert_eq!(AddonSecrets::split(&damaged), (&damaged[..], None));
        assert_eq!(AddonSecrets::split(&lines[..at]), (&lines[..at], None));
    }
}
