//! Many sites and a compromised relay. After each step, every site's own audit log must hold exactly the orders that the
//! test expects there, in sequence and once each.
//!
//! `QB_REAL_SITES` (20) and `QB_PLAYED_SITES` (2,000) set the size.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_model::plan::fleet::Observed;
use qb_tests::many_sites::attacker::{Attack, Attacker};
use qb_tests::many_sites::{Company, Shop, region};
use qb_tests::signing::Signatory;
use qb_tests::wait::eventually;
use serde_json::Value;

/// Alerts that no rehearsal cluster raises. Orders set their thresholds.
const RULES: [&str; 4] = ["store-slow", "store-elections", "store-nearly-full", "knock-unanswered"];
/// Played sites, whose health the test sets.
const CANARY: &str = "site-0000";
const STRAGGLER: &str = "site-0001";

struct Proof {
    company: Company,
    /// The orders that each site must have applied.
    expected: BTreeMap<String, Vec<u64>>,
    offline: BTreeSet<String>,
    /// The last threshold. Each order sets another, so that one which is applied again would have an effect.
    value: u32,
    /// The number of attacks on all sites so far.
    rounds: usize,
}

type Stage = fn(&mut Proof) -> Result<()>;

fn size(variable: &str, default: usize, least: usize) -> Result<usize> {
    let size =
        std::env::var(variable).map_or(Ok(default), |text| text.parse()).context(variable.to_owned())?;
    ensure!(size >= least, "{variable} must be at least {least}");
    Ok(size)
}

fn name(site: &Value) -> &str {
    site["name"].as_str().unwrap_or_default()
}

/// The state of an order in a site of `qb fleet status`.
fn state(site: &Value, order: u64) -> &str {
    let mut orders = site["report"]["fleet"]["orders"].as_array().into_iter().flatten();
    orders.find(|one| one["seq"] == order).and_then(|one| one["state"].as_str()).unwrap_or("absent")
}

impl Proof {
    fn order(&mut self, rule: usize, flags: &str) -> Result<u64> {
        self.value += 1;
        self.company
            .order(&format!("alert threshold {} --warning {} --critical 99 {flags}", RULES[rule], self.value))
    }

    /// Appends another kind of entry to the fleet log.
    fn sign(&self, line: &str) -> Result<()> {
        self.company.run(&format!("fleet {line} -y --no-wait")).map(drop)
    }

    /// From now on, the sites that are online and `meant` must have applied an order.
    fn expect(&mut self, order: u64, meant: impl Fn(&Shop) -> bool) {
        for shop in self.company.shops.iter().filter(|shop| !self.offline.contains(&shop.name) && meant(shop))
        {
            self.expected.entry(shop.name.clone()).or_default().push(order);
        }
    }

    fn online(&mut self) -> impl Iterator<Item = &mut Shop> {
        self.company.shops.iter_mut().filter(|shop| !self.offline.contains(&shop.name))
    }

    /// Waits until each site that is online has the whole log and the expected orders. Any other order fails at once.
    fn check(&mut self) -> Result<()> {
        let (head, limit, expected) =
            (self.company.log()?.head(), self.company.limit(), self.expected.clone());
        for Shop { name, member, .. } in self.online() {
            let expected = &expected[name.as_str()];
            let applied = eventually(limit, name, || {
                let (at, applied) = (member.position()?, member.applied()?);
                let is_current =
                    at.head == head && !at.is_behind && at.parts.is_empty() && applied == *expected;
                ensure!(
                    is_current || !expected.starts_with(&applied),
                    "{applied:?} of {expected:?} at {at:?}, not {head:?}"
                );
                Ok(applied)
            });
            let applied = applied.map_err(|error| anyhow!("{}\n{error:#}", member.diagnosis()))?;
            ensure!(
                applied == *expected,
                "{name} applied {applied:?}, not {expected:?}\n{}",
                member.diagnosis()
            );
        }
        Ok(())
    }

    /// Checks, sends falsified offers without being asked, and checks again. Real sites get all attacks, played ones one each.
    fn attack(&mut self) -> Result<()> {
        self.check()?;
        self.rounds += 1;
        let (attacker, round) = (self.company.attacker.clone(), self.rounds);
        for shop in self.online() {
            let one = [Attack::ALL[(shop.number / 2 + round) % Attack::ALL.len()]];
            let attacks = if shop.is_real { &Attack::ALL[..] } else { &one[..] };
            withstands(shop, &attacker, attacks)?;
        }
        self.check()
    }

    fn set_health(&mut self, site: &str, health: Observed) -> Result<()> {
        self.online().find(|shop| shop.name == site).context("no such site")?.member.set_health(health)
    }

    /// Waits until `qb fleet status` shows an order in the state that `wanted` gives for each site's name.
    fn await_states(&self, order: u64, wanted: impl Fn(&str) -> &'static str) -> Result<()> {
        let what = format!("the reports show order {order} as expected");
        self.company.await_status(&what, |site| state(site, order) == wanted(name(site))).map(drop)
    }

    fn check_access(&mut self, person: &Signatory, has_access: impl Fn(&Shop) -> bool) -> Result<()> {
        for shop in self.online() {
            let admits = shop.member.admits(person)?;
            ensure!(admits == has_access(shop), "{} admits {}: {admits}", shop.name, person.admin);
        }
        Ok(())
    }
}

/// Delivers falsified offers, none of which may move the site's head.
fn withstands(shop: &mut Shop, attacker: &Attacker, attacks: &[Attack]) -> Result<()> {
    for attack in attacks {
        let before = shop.member.position()?;
        attacker.forge(&before, *attack)?.into_iter().try_for_each(|offer| shop.member.deliver(offer))?;
        ensure!(shop.member.position()?.head == before.head, "{} accepted {attack:?}", shop.name);
    }
    Ok(())
}

fn is_south(shop: &Shop) -> bool {
    region(shop.number) == "south"
}

fn sites_join(proof: &mut Proof) -> Result<()> {
    let (real, played) = (size("QB_REAL_SITES", 20, 3)?, size("QB_PLAYED_SITES", 2_000, 20)?);
    proof.company.add_real(real)?;
    proof.company.add_played(played)?;
    for order in proof.company.create_clusters()? {
        proof.expect(order, |_| true);
    }
    proof.check()
}

fn orders_reach_only_their_sites(proof: &mut Proof) -> Result<()> {
    proof.company.attacker.set_active(true);
    let south = proof.order(0, "--sites region=south")?;
    let all = proof.order(1, "--all-sites")?;
    proof.company.service.restart(0)?;
    proof.expect(south, is_south);
    proof.expect(all, |_| true);
    proof.attack()?;
    let north = proof.order(1, "--sites region!=south")?;
    proof.expect(north, |shop| !is_south(shop));
    proof.attack()
}

fn offline_sites_catch_up(proof: &mut Proof) -> Result<()> {
    proof.company.run("key new bob --no-passphrase")?;
    let bob = proof.company.person("bob", "bob")?;
    proof.sign(&format!(
        "admin add bob --role operator --public-key={} --sites region=south",
        bob.public_key()
    ))?;
    proof.check()?;
    proof.check_access(&bob, is_south)?;

    let mut offline = BTreeSet::new();
    for shop in proof.online().filter(|shop| shop.number % 10 == 2) {
        shop.member.disconnect()?;
        offline.insert(shop.name.clone());
    }
    proof.offline = offline.clone();
    let (kept, withdrawn) = (proof.order(0, "--all-sites")?, proof.order(1, "--all-sites")?);
    let (replaced, by_bob) = (proof.order(2, "--all-sites")?, proof.order(3, "--all-sites --key bob")?);
    for order in [kept, withdrawn, replaced] {
        proof.expect(order, |_| true);
    }
    proof.expect(by_bob, is_south);
    proof.check()?;
    proof.sign(&format!("order withdraw {withdrawn}"))?;
    proof.sign("admin remove bob --confirm bob")?;
    let newest = proof.order(2, "--all-sites")?;
    proof.expect(newest, |_| true);
    proof.attack()?;
    proof.check_access(&bob, |_| false)?;
    let status = proof.company.await_status("the offline sites are shown", |site| {
        match offline.contains(name(site)) {
            true => site["health"] == "offline",
            false => state(site, newest) == "done",
        }
    })?;
    ensure!(
        status["removals"][0]["sites"] == serde_json::json!(offline),
        "unconfirmed: {}",
        status["removals"]
    );

    // A relay that ends the log before a withdrawal delays it, which no site can notice. That is left out here.
    proof.company.attacker.set_active(false);
    proof.offline.clear();
    for shop in proof.company.shops.iter_mut().filter(|shop| offline.contains(&shop.name)) {
        withstands(shop, &proof.company.attacker, &[Attack::Reorder, Attack::Replay, Attack::ForgeOrder])?;
        ensure!(shop.member.admits(&bob)?, "{} was named although it knows of the removal", shop.name);
        shop.member.connect()?;
    }
    for order in [kept, newest] {
        proof.expect(order, |shop| offline.contains(&shop.name));
    }
    proof.check()?;
    proof.check_access(&bob, |_| false)?;
    let status = proof.company.await_status("all sites are back", |site| state(site, newest) == "done")?;
    ensure!(status["removals"][0].is_null(), "unconfirmed: {}", status["removals"]);
    Ok(())
}

fn waves_wait_for_signed_health(proof: &mut Proof) -> Result<()> {
    let mut names = Vec::from_iter(proof.expected.keys().cloned());
    names.sort_by_key(|name| (name != CANARY, name != STRAGGLER));
    let second = BTreeSet::from_iter(names[1..=names.len().div_ceil(10)].iter().map(String::as_str));
    proof.company.attacker.set_active(true);
    for site in [CANARY, STRAGGLER] {
        proof.set_health(site, Observed::Working("waits for the test".into()))?;
    }
    let order =
        proof.order(0, &format!("--all-sites --waves 1,10%,rest --soak 2s --canary {CANARY},{STRAGGLER}"))?;
    proof.expect(order, |shop| shop.name == CANARY);
    proof.attack()?;

    proof.sign(&format!("order pause {order}"))?;
    proof.check()?;
    proof.set_health(CANARY, Observed::Healthy)?;
    proof.await_states(order, |site| if site == CANARY { "done" } else { "waiting" })?;
    proof.attack()?;
    proof.sign(&format!("order resume {order}"))?;
    proof.company.service.restart(1)?;
    proof.expect(order, |shop| second.contains(shop.name.as_str()));
    proof.check()?;

    // One failure in the second wave holds up the third, although the relay hides it.
    proof.company.attacker.set_hides_failures(true);
    proof.set_health(STRAGGLER, Observed::Failed("the test lets it fail".into()))?;
    let is_early = |site: &str| site == CANARY || second.contains(site);
    proof.await_states(order, |site| match site {
        STRAGGLER => "failed",
        _ if is_early(site) => "done",
        _ => "waiting",
    })?;
    proof.attack()?;
    proof.company.attacker.set_hides_failures(false);
    proof.sign(&format!("order resume {order} --max-failures 1"))?;
    proof.expect(order, |shop| !is_early(&shop.name));
    proof.check()?;
    proof.await_states(order, |site| if site == STRAGGLER { "failed" } else { "done" })
}

/// A real site is the canary. Its silence opens no wave although failures are allowed, and its result does.
fn an_offline_canary_is_waited_for(proof: &mut Proof) -> Result<()> {
    let canary = "town-01";
    proof.set_health(STRAGGLER, Observed::Healthy)?;
    proof.online().find(|shop| shop.name == canary).context("no such site")?.member.disconnect()?;
    proof.offline.insert(canary.to_owned());
    let order = proof
        .order(2, &format!("--all-sites --waves 1,rest --soak 1s --max-failures 5 --canary {canary}"))?;
    proof.await_states(order, |site| if site == canary { "absent" } else { "waiting" })?;
    proof.attack()?;

    proof.offline.clear();
    proof.online().find(|shop| shop.name == canary).context("no such site")?.member.connect()?;
    proof.expect(order, |_| true);
    proof.check()?;
    proof.await_states(order, |_| "done")
}

/// The played canary becomes unhealthy, and has a healthy result from the last rollout. The real one rejects the order.
fn a_failed_canary_halts_the_rollout(proof: &mut Proof) -> Result<()> {
    proof.set_health(CANARY, Observed::Unhealthy("the test lets it fail".into()))?;
    proof.company.run("fleet limit town-01 --refuse alert.threshold -y")?;
    proof.company.attacker.set_hides_failures(true);
    for canary in [CANARY, "town-01"] {
        let waves = "--waves 1,rest --soak 1s --health-timeout 2s --max-failures 5";
        let order = proof.order(1, &format!("--all-sites {waves} --canary {canary}"))?;
        proof.expect(order, |shop| shop.name == canary && !shop.is_real);
        proof.check()?;
        proof.await_states(order, |site| if site == canary { "failed" } else { "waiting" })?;
        proof.attack()?;
        proof.sign(&format!("order withdraw {order}"))?;
        proof.check()?;
        proof.await_states(order, |site| if site == canary { "failed" } else { "skipped" })?;
    }
    proof.check()
}

fn audits_verify(proof: &mut Proof) -> Result<()> {
    for shop in proof.company.shops.iter().filter(|shop| shop.is_real) {
        proof.company.run(&format!("--site {} audit verify", shop.name))?;
    }
    let counts = proof.company.attacker.counts();
    eprintln!("fleet: {} sites; attacks: {counts:?}", proof.expected.len());
    ensure!(Attack::ALL.iter().all(|attack| counts.get(attack) > Some(&0)), "an attack was never made");
    proof.company.run("fleet audit").map(drop)
}

#[test]
fn no_site_applies_an_order_unmeant_twice_or_early() -> Result<()> {
    let stages: [(&str, Stage); 7] = [
        ("sites join", sites_join),
        ("orders reach only their sites", orders_reach_only_their_sites),
        ("offline sites catch up", offline_sites_catch_up),
        ("waves wait for signed health", waves_wait_for_signed_health),
        ("an offline canary is waited for", an_offline_canary_is_waited_for),
        ("a failed canary halts the rollout", a_failed_canary_halts_the_rollout),
        ("audits verify", audits_verify),
    ];
    let company = Company::create(91)?;
    let mut proof =
        Proof { company, expected: BTreeMap::new(), offline: BTreeSet::new(), value: 30, rounds: 0 };
    for (name, stage) in stages {
        let begun = Instant::now();
        stage(&mut proof)
            .map_err(|error| anyhow!("{}\n{name}: {error:#}", proof.company.service.tails(15)))?;
        eprintln!("fleet: {name}: {} s", begun.elapsed().as_secs());
    }
    Ok(())
}
