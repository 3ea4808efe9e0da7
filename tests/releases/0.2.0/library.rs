//! What a customer built on `qb-model` 0.2.0: a planner that signs standing orders, and reads them as a site does. It
//! compiles and works with every later version as it stands here: never change it.

use std::error::Error;

use qb_model::Generation;
use qb_model::basics::ids::{Millis, NodeId, Nonce16};
use qb_model::care::{ClusterOptions, HealingPolicy, MaintenancePolicy, RoleGrant};
use qb_model::judgement::judge::verify_logged;
use qb_model::judgement::trust::TrustState;
use qb_model::orders::action::{Action, KeyClass, Label, NewKey};
use qb_model::orders::charter::{Charter, CharterBody, Founder};
use qb_model::orders::intent::{Anchor, Expect, Intent, ObjectRef};
use qb_model::signing::dsse::{SecretKey, Signer as _};
use qb_model::signing::envelope::Envelope;
use qb_model::standing::{Schedule, Silence, Thresholds};

type Done<T = ()> = Result<T, Box<dyn Error>>;

const NOW: Millis = Millis(1_798_000_000_000);
const HOUR: u64 = 3_600_000;

/// Signs one order of each kind, and verifies it from the charter.
///
/// # Errors
/// Something does not verify.
pub(crate) fn main() -> Done {
    let mira = SecretKey::from_bytes(&[1; 32]);
    let key = NewKey { key: mira.public_key(), class: KeyClass::Cli, expires_ms: None };
    let body = CharterBody {
        v: 1,
        name: "lyon".parse()?,
        nonce: Nonce16([7; 16]),
        founders: vec![Founder { admin: "mira".parse()?, name: "Mira Okafor".into(), keys: vec![key] }],
        recovery: None,
        relays: Vec::new(),
        issued_ms: NOW,
    };
    let charter = Charter::verify(&body.sign(&[&mira]).to_bytes())?;
    let (site, trust) = (charter.site_id(), TrustState::from_charter(&charter));
    for (name, action) in orders()? {
        let expect = match &action {
            Action::NodeRename { node, .. } => {
                vec![Expect::Generation { object: ObjectRef::Node(*node), generation: Generation(1) }]
            }
            _ => vec![Expect::Trust { hash: trust.head() }],
        };
        let intent = Intent {
            v: 1,
            site,
            id: "01J0000000000000000000000A".parse()?,
            by: "mira".parse()?,
            issued_ms: NOW,
            expires_ms: NOW.plus(HOUR),
            anchor: Anchor::founding(site),
            after: None,
            expect,
            action,
            note: None,
        };
        let sent = intent.sign(&[&mira])?.to_bytes();
        assert_eq!(Intent::parse(Envelope::parse(&sent)?.payload())?, intent);
        assert_eq!(verify_logged(&trust, &sent, NOW)?.intent().action.name(), name);
    }
    Ok(())
}

/// Orders of feature level 2, with the names that a site's audit has for them.
fn orders() -> Done<Vec<(&'static str, Action)>> {
    let node = NodeId(SecretKey::from_bytes(&[2; 32]).public_key().0);
    let silence = Silence {
        rule: None,
        subject: Some("web-1".parse()?),
        until_ms: NOW.plus(HOUR),
        reason: "new disk".into(),
    };
    assert!(silence.covers("node-silent", "web-1", NOW) && !silence.covers("node-silent", "web-2", NOW));
    let grant = RoleGrant {
        cluster: "prod".parse()?,
        admin: "mira".parse()?,
        namespace: Some("shop".into()),
        role: "edit".into(),
        until_ms: Some(NOW.plus(HOUR)),
    };
    assert!(grant.lasts(NOW) && !grant.lasts(NOW.plus(HOUR)));
    let options = vec![Label { key: "audit-log".into(), value: "on".into() }];
    let thresholds = Some(Thresholds { warning: 80, critical: Some(95) });
    Ok(vec![
        ("node.rename", Action::NodeRename { node, name: "web-1".parse()? }),
        ("alert.silence", Action::AlertSilence(silence)),
        ("alert.threshold", Action::AlertThreshold { rule: "disk-nearly-full".parse()?, thresholds }),
        ("backup.schedule", Action::BackupSchedule(Schedule { every_minutes: 15, ..Schedule::default() })),
        ("cluster.grant", Action::ClusterGrant(grant)),
        ("cluster.configure", Action::ClusterConfigure(ClusterOptions { cluster: "prod".parse()?, options })),
        (
            "maintenance.set",
            Action::MaintenanceSet(MaintenancePolicy { consent: true, ..Default::default() }),
        ),
        (
            "heal.set",
            Action::HealSet(HealingPolicy { budget: 1, cordon_after_s: 300, replace_after_s: None }),
        ),
        ("heal.pause", Action::HealPause { paused: true }),
    ])
}
