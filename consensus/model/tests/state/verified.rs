//! What a signer derives from the audit chain equals what the site has agreed on.

use qb_model::action::{Action, ClusterOptions, KeyClass, Label, RevokeReason, Role};
use qb_model::assignment::NodeResult;
use qb_model::care::HealingPolicy;
use qb_model::chain::{AuditKind, AuditRecord};
use qb_model::charter::Founder;
use qb_model::command::Command;
use qb_model::document::{Document as _, TrustRecover};
use qb_model::fields::{self, ObjectId};
use qb_model::ids::{Digest, Nonce};
use qb_model::intent::ObjectRef;
use qb_model::outcome::{Outcome, Reason};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::state::{HealingStep, Remedy, SiteState};
use qb_model::statement::{Statement as _, TokenEntry, TokenUse};
use qb_model::token::sign_entry;

use super::sim::Random;
use crate::support::site::{
    FIRST, Site, attach_auto, attach_explicit, authorize, create, delete, detach, label, remove_addon,
    revoke, set_addon,
};
use crate::support::{
    HOUR, OLGA, OPAL, OPAL_BROWSER, OTTO, add, authorized, charter, key, name, new_key, node, policy, public,
    recovery, sign,
};

const TOKEN: u8 = 70;
const RECOVERY: u8 = 200;

/// Applies the records that `known` lacks, and compares the result with the state.
pub(super) fn follow(known: &mut VerifiedSite, state: &SiteState) {
    let from = known.head.index;
    state.audit().iter().filter(|record| record.index > from).for_each(|record| known.apply(record).unwrap());
    known.expire(state.log_time());
    let truth = VerifiedSite::from_state(&state.without_history()).unwrap();
    let (ours, theirs) = (facts(known, known), facts(&truth, known));
    let only =
        |a: &[String], b: &[String]| Vec::from_iter(a.iter().filter(|fact| !b.contains(fact)).cloned());
    assert_eq!(only(&ours, &theirs), only(&theirs, &ours), "the fold is left, the state right");
    assert!(known.trust == *state.trust() && known.level <= state.feature_level());
}

/// Everything in `site` that `known` claims to know.
fn facts(site: &VerifiedSite, known: &VerifiedSite) -> Vec<String> {
    let generation = |object: ObjectRef| known.generation(&object).and(site.generation(&object));
    let mut all =
        vec![format!("{:?}", (site.head.anchor(), &site.revoked, &site.tokens, site.pending.keys()))];
    for one in site.nodes.values() {
        let place = known.is_exact().then_some((&one.cluster, one.role));
        all.push(format!(
            "{:?}",
            (&one.name, &one.labels, one.probation, place, generation(ObjectRef::Node(one.id)))
        ));
    }
    for (name, cluster) in &site.clusters {
        let whole = (!known.placed_by_leader.contains(name)).then_some(cluster);
        all.push(format!(
            "{:?}",
            (name, &cluster.settings, whole, generation(ObjectRef::Cluster(name.clone())))
        ));
    }
    let values = site.objects.values().filter_map(|object| object.value.as_ref());
    // These are compared as parts of the nodes and of the trust log.
    let values =
        values.filter(|v| !matches!(v, Action::NodeLabel { .. }) && !qb_model::trust::required(v).trust);
    all.extend(values.map(|value| format!("{value:?}")));
    all
}

fn folded(site: &Site) -> VerifiedSite {
    let mut known = VerifiedSite::new(&charter());
    follow(&mut known, &site.state);
    known
}

fn set(like: &Action, field: &str, value: Option<&str>) -> Action {
    fields::set(like, &[(field.to_owned(), value.map(String::from))].into()).unwrap()
}

fn options(all: &[(&str, &str)]) -> Action {
    let options = all.iter().map(|(key, value)| Label { key: (*key).into(), value: (*value).into() });
    Action::ClusterConfigure(ClusterOptions { cluster: name("blue"), options: options.collect() })
}

/// Cluster `blue` on 102 to 105, three more nodes in the pool, a join token, healing and a recovery key.
fn busy_site() -> Site {
    let mut site = Site::with_blue(7, &[102], &[103, 104, 105]);
    site.propose(Command::Level(3));
    let (token, expires_ms) = (public(TOKEN), site.now.plus(2 * HOUR));
    let labels = vec![Label { key: "rack".into(), value: "r7".into() }];
    for action in [
        Action::TokenMint { token, uses: 3, expires_ms, host: None, addresses: vec![], labels },
        Action::HealSet(HealingPolicy { budget: 3, cordon_after_s: 60, replace_after_s: Some(120) }),
        Action::RecoverySet { recovery: Some(recovery(&[RECOVERY], 1)) },
    ] {
        site.must("olga", action, &[OLGA]);
    }
    site
}

fn enter_by_token(site: &mut Site, seed: u8) {
    let Some(token) = site.state.tokens().get(&public(TOKEN)) else { return };
    let used =
        TokenUse { v: 1, site: site.id(), node: node(seed), voter: node(FIRST), nonce: Nonce([3; 32]) };
    let said = TokenEntry {
        v: 1,
        site: site.id(),
        voter: node(FIRST),
        token_use: used.sign(&key(TOKEN)),
        host: authorized(seed).host,
        address: "10.0.0.7".into(),
        knock: Digest([5; 32]),
        mint_index: token.cites.index,
        minted_at: token.at,
        mint: site.state.intents()[&token.cites.digest].envelope.clone(),
    };
    site.propose(Command::TokenUse(sign_entry(&said, &key(FIRST))));
}

fn begin_epoch(site: &mut Site, from: &SiteState, action: Action) {
    let envelope = sign(&site.intent("olga", action), &[OLGA, OTTO]).to_bytes();
    site.state = from.begin_epoch(&envelope, site.now).unwrap();
}

/// One random event. Many are rejected, which the fold has to follow as well.
fn step(site: &mut Site, random: &mut Random) {
    let seed = 103 + u8::try_from(random.below(9)).unwrap();
    let word = random.pick(&["a", "b", "c"]).unwrap();
    let value = random.pick(&[Some("1"), Some("2"), None]).unwrap();
    let (mut by, mut signer) = ("opal", OPAL);
    let action = match random.below(20) {
        0 => Action::NodeRename { node: node(seed), name: word.parse().unwrap() },
        1 => set(&Action::NodeLabel { node: node(seed), labels: vec![] }, word, value),
        2 | 3 => set(&options(&[]), word, value),
        4 => options(&[(word, "3")]),
        5 => set(&label("blue", seed, &[], &[]), word, value),
        6 => set_addon("blue", word, &["kind: Namespace", value.unwrap_or("0")]),
        7 => remove_addon("blue", word),
        8 => attach_explicit("blue", &[], &[seed]),
        9 => detach("blue", &[seed]),
        10 => revoke(seed),
        11 => {
            signer = random.pick(&[OPAL, OPAL_BROWSER]).unwrap();
            authorize(&[seed])
        }
        12 => {
            (by, signer) = ("olga", OLGA);
            add(word, Role::Viewer, vec![new_key(seed + 60, KeyClass::Cli)])
        }
        13 => return enter_by_token(site, 109 + seed % 3),
        14 => {
            for remedy in [Remedy::Cordon, Remedy::Replace(node(106 + seed % 3))] {
                let step = HealingStep { node: node(103 + seed % 3), remedy, cause: "is silent".into() };
                site.say(FIRST, None, &NodeResult::Healed(step));
            }
            return;
        }
        15 if random.one_in(2) => return site.wait(HOUR),
        16 if random.one_in(3) => {
            let state = site.state.clone();
            return begin_epoch(site, &state, super::epochs::recover(state.epoch() + 1, FIRST, &[]));
        }
        _ => {
            site.lead(&[]);
            return site.busy().into_iter().for_each(|seed| site.done(seed));
        }
    };
    let intent = site.intent(by, action);
    if matches!(site.send(&intent, &[signer]), Outcome::Pending { .. }) && random.one_in(2) {
        site.send(&intent, &[OTTO]);
    }
}

#[test]
fn the_fold_equals_the_state_after_every_event() {
    let mut start = busy_site();
    start.must("olga", policy(|p| p.owners_needed = 2), &[OLGA, OTTO]);
    let at_start = folded(&start);
    for seed in 0..12 {
        let (mut site, mut known, mut random) = (start.clone(), at_start.clone(), Random::new(seed));
        for count in 0..60 {
            step(&mut site, &mut random);
            follow(&mut known, &site.state);
            // Half of the runs go on from a signed state, the others from the cache.
            if count == 30 && seed % 2 == 0 {
                known = VerifiedSite::from_state(&site.state).unwrap();
            } else if count == 30 {
                known = postcard::from_bytes(&postcard::to_vec(&known).unwrap()).unwrap();
            }
        }
        let owners = vec![Founder {
            admin: name("nina"),
            name: "Nina".into(),
            keys: vec![new_key(80, KeyClass::Cli)],
        }];
        let (trust, issued_ms) = (site.state.trust().head(), site.now);
        let document = TrustRecover { v: 1, site: site.id(), trust, owners, recovery: None, issued_ms };
        site.propose(Command::Recover(document.sign(&[&key(RECOVERY)]).to_bytes()));
        follow(&mut known, &site.state);
        assert!(known.is_exact() && known.trust.admins().contains_key(&name("nina")));
    }
}

#[test]
fn what_the_chain_cannot_prove_is_marked_and_comes_from_the_state() {
    let mut site = busy_site();
    site.must("opal", attach_auto("blue", 1), &[OPAL]);
    site.settle();
    assert!(!folded(&site).is_exact() && VerifiedSite::from_state(&site.state).unwrap().is_exact());

    site.must("opal", set_addon("blue", "shop", &["old"]), &[OPAL]);
    let backup = site.state.clone();
    site.must("opal", set_addon("blue", "shop", &["new"]), &[OPAL]);
    site.must("opal", options(&[("a", "1")]), &[OPAL]);
    site.must("opal", options(&[("a", "2")]), &[OPAL]);
    let mut known = folded(&site);
    let (from, host) = (SiteState::over_backup(&backup, Some(&site.state)).unwrap(), authorized(FIRST).host);
    let restore =
        Action::SiteRestore { epoch: 1, node: node(FIRST), host, backup: Digest([7; 32]), force: true };
    begin_epoch(&mut site, &from, restore);
    known.apply(site.state.audit().last().unwrap()).unwrap();
    assert!(known.restored);
    let mut exact = VerifiedSite::from_state(&site.state).unwrap();
    exact.keep_history_of(&known);
    assert_eq!(exact.addons(&name("blue"))[&name("shop")].0, ["old"]);
    assert_eq!(exact.objects[&ObjectId::options(&name("blue"))].history.len(), 2);
}

#[test]
fn a_cluster_of_the_same_name_inherits_nothing() {
    let mut site = busy_site();
    site.must("opal", options(&[("a", "1")]), &[OPAL]);
    site.must("olga", delete("blue"), &[OLGA]);
    site.settle();
    site.must("opal", create("blue"), &[OPAL]);
    assert!(folded(&site).options(&name("blue")).is_empty());
}

#[test]
fn a_thief_cannot_push_the_earlier_value_out_of_the_history() {
    let mut site = busy_site();
    let honest = set_addon("blue", "shop", &["honest"]);
    site.must("olga", honest.clone(), &[OLGA]);
    for count in 0..40 {
        site.must("opal", set_addon("blue", "shop", &[&count.to_string()]), &[OPAL]);
    }
    let stolen =
        Action::KeyRevoke { admin: name("opal"), key: public(OPAL), reason: RevokeReason::Compromised };
    site.must("olga", stolen, &[OLGA]);
    let known = folded(&site);
    let history = &known.objects[&ObjectId::of(&honest).unwrap()].history;
    assert!(history.len() < 20);
    assert_eq!(history.iter().rfind(|order| !known.is_held(&order.origin)).unwrap().action, honest);
}

#[test]
fn an_epoch_by_a_removed_owner_is_noticed() {
    let mut site = Site::with_pool(1);
    let before = site.clone();
    site.must("olga", crate::support::remove("otto"), &[OLGA]);
    let revives = [("olga", OLGA), ("otto", OTTO)].map(|(by, seed)| {
        let mut fork = before.clone();
        let envelope = sign(&fork.intent(by, super::epochs::recover(1, FIRST, &[])), &[seed]).to_bytes();
        fork.state = fork.state.begin_epoch(&envelope, fork.now).unwrap();
        folded(&fork).revives_key_of(site.state.trust())
    });
    assert_eq!(revives, [false, true]);
}

#[test]
fn held_fields_that_a_whole_set_would_take_over_are_found() {
    let mut site = busy_site();
    site.must("olga", options(&[("a", "1")]), &[OLGA]);
    site.must("opal", options(&[("a", "1"), ("mirror", "stolen")]), &[OPAL]);
    let stolen =
        Action::KeyRevoke { admin: name("opal"), key: public(OPAL), reason: RevokeReason::Compromised };
    site.must("olga", stolen, &[OLGA]);
    let known = folded(&site);
    assert_eq!(known.held_fields_besides(&set(&options(&[]), "b", Some("1"))), ["mirror"]);
    assert!(known.held_fields_besides(&set(&options(&[]), "mirror", None)).is_empty());
}

#[test]
fn an_altered_record_is_refused() {
    let mut site = busy_site();
    enter_by_token(&mut site, 110);
    let signed_but_never_sent = sign(&site.intent("olga", revoke(103)), &[OLGA]).to_bytes();
    let lies: [&dyn Fn(&mut AuditRecord); 7] = [
        &|record| record.index += 1,
        &|record| record.log_time.0 += 1,
        &|record| record.head.0[0] ^= 1,
        &|record| record.kind = AuditKind::Tick,
        &|record| record.outcome = Some(Outcome::Rejected(Reason::NotFounded {})),
        &|record| record.body.clear(),
        &|record| record.body.clone_from(&signed_but_never_sent),
    ];
    let (mut known, mut believed) = (VerifiedSite::new(&charter()), Vec::new());
    for record in site.state.audit().iter() {
        for (number, lie) in lies.iter().enumerate() {
            let (mut altered, mut copy) = ((**record).clone(), known.clone());
            lie(&mut altered);
            if altered != **record && (copy.apply(&altered).is_ok() || copy != known) {
                believed.push((record.index, number));
            }
        }
        known.apply(record).unwrap();
    }
    assert!(believed.is_empty(), "records and lies: {believed:?}");
}

#[test]
fn the_site_refuses_an_intent_that_was_built_on_invented_records() {
    let mut site = busy_site();
    let mut known = folded(&site);
    let withheld = sign(&site.intent("opal", options(&[("audit-log", "off")])), &[OPAL]);
    let outcome = Some(Outcome::Accepted { generation: qb_model::Generation(0) });
    let (digest, body) = (withheld.digest(), withheld.to_bytes());
    known
        .apply(&AuditRecord::after(&known.head, site.now, AuditKind::Intent, digest, outcome, body))
        .unwrap();
    // The site has a record of that number, too.
    site.must("opal", create("green"), &[OPAL]);
    let change = set(&options(&[]), "a", Some("1"));
    let mut intent = site.intent("olga", fields::whole(known.current(&change), &change).unwrap());
    intent.anchor = known.head.anchor();
    assert!(matches!(site.send(&intent, &[OLGA]), Outcome::Rejected(Reason::AnchorUnknown { .. })));
}

#[test]
fn the_difference_shows_lists_as_they_are_typed() {
    let known = folded(&busy_site());
    let difference = |order: &str| known.difference(&crate::support::example(order));
    let group = [
        "+ labels: (unset) -> accelerator=a100",
        "+ priority: (unset) -> 10",
        "+ selector: (unset) -> kind=gpu",
        "+ settings: (unset) -> kubelet.maxPods=60",
        "+ taints: (unset) -> gpu:NoSchedule",
    ];
    assert_eq!(difference("cluster.group.set"), group);
    let mirrors = "+ mirrors: (unset) -> https://harbor.example/v2/dockerhub";
    assert!(difference("cluster.registry").iter().any(|line| line == mirrors));
}

#[test]
fn the_difference_names_fields_objects_and_lines() {
    let mut site = busy_site();
    let manifest = |replicas: &str, last: &str| {
        let web =
            ["kind: Deployment", "metadata:", "  labels:", "    name: x", "  name: web", "  namespace: shop"];
        let rest = ["spec:", replicas, "---", "kind: Namespace", "---", last, "metadata: {name: \"db\"}"];
        set_addon("blue", "shop", &[&web[..], &rest[..]].concat())
    };
    site.must("opal", manifest("  replicas: 1", "kind: Secret"), &[OPAL]);
    site.must("opal", options(&[("a", "1"), ("b", "2")]), &[OPAL]);
    let known = folded(&site);
    let changes = [
        set(&options(&[]), "a", Some("5")),
        options(&[("a", "1"), ("c", "3")]),
        Action::HealSet(HealingPolicy { budget: 3, cordon_after_s: 90, replace_after_s: None }),
        policy(|p| p.owners_needed = 2),
        manifest("  replicas: 2", "kind: Service"),
        create("green"),
    ];
    let expected = [
        "~ a: 1 -> 5",
        "- b: 2 -> (unset)",
        "+ c: (unset) -> 3",
        "~ cordon_after_s: 1m -> 90s",
        "- replace_after_s: 2m -> (unset)",
        "~ owners_needed: 1 -> 2",
        "~ Deployment shop/web",
        "    -   replicas: 1",
        "    +   replicas: 2",
        "+ Service db",
        "    + kind: Service",
        "    + metadata: {name: \"db\"}",
        "- Secret db",
    ];
    assert_eq!(Vec::from_iter(changes.iter().flat_map(|action| known.difference(action))), expected);
}
