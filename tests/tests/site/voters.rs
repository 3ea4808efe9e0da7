//! Proofs of a site whose voters have changed hundreds of times, or whose trust log is full.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{Action, KeyClass, NewKey, RevokeReason, Role};
use qb_model::attest::{self, Attestation, CitedEnvelope, KeySignature, Link, Proof, VoterSet};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::key::Signature;
use qb_model::limits::{TRUST_BYTES, VOTER_LINKS};
use qb_model::statement::Statement as _;
use qb_model::{NodeId, SiteId};
use qb_tests::binaries::Binaries;
use qb_tests::command::Ran;
use qb_tests::signing::Signatory;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use qb_tests::{http, releases};
use serde_json::Value;

use super::people::shell;
use super::{GROWN, SOON, waiting};

/// An agent's file `voters`: its version, the founding intent, the links and the roster.
type StoredChain = (u8, Vec<u8>, Vec<Link>, Vec<CitedEnvelope>);

/// A site with the addresses 127.150.`net`.*.
struct Shop {
    site: Site,
    id: SiteId,
}

impl Shop {
    /// Runs a test on machines that knock, and adds their logs to a failure.
    fn test(
        net: u8,
        agents: u8,
        binaries: &Binaries,
        test: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
        let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 150, net] };
        let mut site = Site::open_of(&layout, binaries, agents)?;
        site.ports_free()?;
        site.create()?;
        site.start()?;
        waiting(&mut site, agents.into())?;
        let mut shop = Self { id: site.view()?.id.parse()?, site };
        test(&mut shop).with_context(|| shop.site.tails(15))
    }

    fn qb(&mut self, door: &str, args: &[&str]) -> Result<Ran> {
        let door = format!("--door=unix:{}", self.site.agent(door)?.socket().display());
        self.site.qb.run(&[&[door.as_str()], args].concat())
    }

    fn get<T: serde::de::DeserializeOwned>(&mut self, door: &str, leaf: &str) -> Result<T> {
        http::get(&self.site.agent(door)?.socket(), &format!("/v1/sites/lyon{leaf}"))
    }

    fn key(&mut self, name: &str) -> Result<SecretKey> {
        let bytes = fs::read(self.site.agent(name)?.state.join("identity/node.key"))?;
        Ok(SecretKey::from_bytes(bytes.as_slice().try_into()?))
    }

    /// Waits until a door's proof is signed by the three machines that vote, `gone` not among them. Returns it with their names.
    fn proved(&mut self, door: &str, gone: &str) -> Result<(Proof, Vec<String>)> {
        eventually(2 * GROWN, &format!("{door} has a proof of three voters"), || {
            let view: qb_tests::views::Site = self.get(door, "")?;
            let voters = Vec::from_iter(view.voters.into_iter().map(|voter| voter.host));
            ensure!(voters.len() == 3 && !voters.iter().any(|voter| voter == gone), "{voters:?}");
            let proof = self.get::<Attestation>(door, "/attestation")?.decode()?;
            let signers = attest::verify(self.id, &proof).with_context(|| format!("{:?}", proof.why))?.voters;
            for voter in &voters {
                ensure!(signers.nodes.contains(&node(&self.key(voter)?)), "{voter}: {:?}", proof.why);
            }
            Ok((proof, voters))
        })
    }

    /// Stops the site, and gives every machine a chain in which each of `sets` hands over to the next, after the founder.
    fn rewrite_history(&mut self, proof: &Proof, sets: &[Vec<&SecretKey>]) -> Result<()> {
        self.site.stop()?;
        let founding = proof.founding.clone().context("no founding intent")?;
        let mut last: VoterSet = attest::reach(&attest::verify_trust(self.id, proof)?, &founding, &[])?;
        let founder = self.key("node-1")?;
        let (mut signers, mut links) = (&vec![&founder], Vec::new());
        for set in sets {
            let body = last.link_to(&set.iter().map(|key| node(key)).collect()).to_body();
            let sign = |key: &&SecretKey| KeySignature {
                key: key.public_key(),
                sig: Signature(key.sign(Purpose::Voters, &body)),
            };
            last = last.follow(&body)?;
            links.push(Link { signatures: signers.iter().map(sign).collect(), body });
            signers = set;
        }
        let chain: StoredChain = (1, founding, links, proof.roster.clone());
        let bytes = postcard::to_vec(&chain)?;
        Ok(self.site.agents.iter().try_for_each(|agent| fs::write(agent.state.join("voters"), &bytes))?)
    }

    /// Waits until the leader says why the voters sign no checkpoint.
    fn cannot_prove(&mut self, words: &str) -> Result<()> {
        eventually(GROWN, "the leader says why it has no proof", || {
            let leader = self.site.wait_for_leader()?;
            let why = self.get::<Attestation>(&leader, "/attestation")?.why.unwrap_or_default();
            ensure!(why.contains(words), "{why}");
            Ok(())
        })
    }

    fn alert_is(&mut self, rule: &str, firing: bool) -> Result<()> {
        eventually(2 * GROWN, &format!("the alert {rule} changes"), || {
            let all: Vec<Value> = self.site.get("/alerts")?;
            ensure!(all.iter().any(|it| it["rule"] == rule && it["resolved"].is_null()) == firing, "{all:?}");
            Ok(())
        })
    }

    fn can_be_backed_up(&self) -> Result<()> {
        let script = "rm -f lyon.backup; qb site verify; qb site backup lyon.backup --no-passphrase";
        eventually(SOON, "the site is verified and backed up", || shell(&self.site, script))?;
        Ok(qb_model::backup::read(self.id, &fs::read(self.site.dir.join("lyon.backup"))?).map(drop)?)
    }

    fn has_risen(&self) -> bool {
        self.site.tails(10_000).contains("to shorten its history of voters")
    }

    /// Switches a member off once it has the site's state.
    fn shelve(&mut self, name: &str) -> Result<()> {
        eventually(SOON, "the spare has the site's state", || {
            ensure!(self.get::<Value>(name, &format!("/nodes/{name}"))?["state"] == "pool");
            Ok(())
        })?;
        self.site.agent(name)?.stop()
    }

    fn start_with_peer(&mut self, name: &str, peer: &str) -> Result<()> {
        let address = self.site.agent(peer)?.spec.address;
        fs::write(self.site.agent(name)?.state.join("peers"), format!("{address}\n"))?;
        self.site.start_one(name)
    }

    fn takes_orders(&mut self, name: &str, label: &str) -> Result<()> {
        eventually(2 * GROWN, &format!("{name} takes an order"), || {
            self.qb(name, &["node", "label", name, label, "-y"])?.ended(0).map(drop)
        })
    }

    /// Sends a change of trust of almost the largest size. Returns whether it was accepted.
    fn change_trust(&mut self, action: Action) -> Result<bool> {
        let founder = self.site.founder()?;
        let signed = founder.sign(&founder.intent(self.id, &self.site.head()?, action)?)?;
        let mut payload = Envelope::parse(&signed)?.payload().to_vec();
        payload.splice(1..1, vec![b' '; 18_000 - payload.len()]);
        Ok(self.site.send(&founder.sign_payload(payload))?.text("state") == "done")
    }
}

fn node(key: &SecretKey) -> NodeId {
    NodeId(key.public_key().0)
}

/// The machines from `node-2` to `node-LAST` that do not vote.
fn others(last: u8, voters: &[String]) -> Vec<String> {
    (2..=last).map(|n| format!("node-{n}")).filter(|name| !voters.contains(name)).collect()
}

#[test]
fn an_upgrade_shortens_the_full_chain_of_the_previous_release() -> Result<()> {
    let Some(release) = releases::previous()?.filter(|it| it.feature_level() == 3) else { return Ok(()) };
    let ours = Binaries::find()?;
    let binaries = Binaries { agent: release.binaries.agent.clone(), ..ours.clone() };
    Shop::test(1, 3, &binaries, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize --waiting -y")?;
        let (proof, _) = shop.proved("node-1", "")?;
        let [a, b, c] = [shop.key("node-1")?, shop.key("node-2")?, shop.key("node-3")?];
        let turns = [vec![&a, &b, &c], vec![&b, &c]];
        shop.rewrite_history(&proof, &Vec::from_iter(turns.iter().cycle().take(VOTER_LINKS).cloned()))?;
        shop.site.start()?;
        shop.cannot_prove("512 at most")?;

        shop.site.stop()?;
        shop.site.agents.iter_mut().for_each(|agent| agent.program.clone_from(&ours.agent));
        shop.site.start()?;
        for door in ["node-1", "node-2", "node-3"] {
            let links = shop.proved(door, "")?.0.voters.len();
            ensure!(links == 1, "{door} has {links} links");
        }
        shop.can_be_backed_up()
    })
}

#[test]
fn a_long_chain_waits_for_the_feature_level_and_then_gets_short_on_every_machine() -> Result<()> {
    Shop::test(2, 4, &Binaries::find()?, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize --waiting -y")?;
        let (proof, voters) = shop.proved("node-1", "")?;
        let keys = voters.iter().map(|name| shop.key(name)).collect::<Result<Vec<_>>>()?;
        let of_length = |links| vec![Vec::from_iter(&keys); links];

        // Programs of 0.3 verify only a chain with every link, and agents that have just started may yet return to 0.3.
        shop.rewrite_history(&proof, &of_length(450))?;
        shop.site.start()?;
        ensure!(shop.proved("node-1", "")?.0.voters.len() == 450 && !shop.has_risen());

        shop.qb("node-1", &["heal", "etcd", "on", "-y"])?.ended(0)?;
        for door in ["node-1", "node-2", "node-3", "node-4"] {
            eventually(GROWN, &format!("{door} has a short chain"), || {
                let links = shop.proved(door, "")?.0.voters.len();
                ensure!(links <= 2, "{links}");
                Ok(())
            })?;
        }
        shop.can_be_backed_up()
    })
}

#[test]
fn a_former_voter_shortens_a_full_chain_while_a_spare_is_on_the_shelf() -> Result<()> {
    Shop::test(3, 7, &Binaries::find()?, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize --waiting -y")?;
        shop.proved("node-2", "")?;
        shop.qb("node-2", &["node", "revoke", "node-1", "-y", "--confirm", "node-1"])?.ended(0)?;
        let (proof, voters) = shop.proved("node-2", "node-1")?;
        let [former, late, spare] = <[String; 3]>::try_from(others(7, &voters)).ok().context("no spares")?;
        let (early, voter, last) = (shop.key(&former)?, shop.key(&voters[0])?, shop.key(&late)?);
        let mut sets = vec![vec![&voter, &last]; VOTER_LINKS];
        sets[0] = vec![&early];
        shop.rewrite_history(&proof, &sets)?;

        voters.iter().chain([&former]).try_for_each(|name| shop.site.start_one(name))?;
        shop.cannot_prove(&format!("{late} does not answer"))?;
        shop.takes_orders(&former, "online=yes")?;
        shop.site.start_one(&late)?;
        let links = shop.proved(&voters[0], "node-1")?.0.voters.len();
        ensure!(links == 2 && !shop.has_risen(), "{links} links");
        shop.can_be_backed_up()?;

        shop.site.start_one(&spare)?;
        shop.takes_orders(&spare, "back=yes")?;
        ensure!(shop.proved(&spare, "node-1")?.0.voters.len() == 2);
        Ok(())
    })
}

#[test]
fn a_recovery_replaces_a_long_chain_whose_last_voters_are_gone() -> Result<()> {
    Shop::test(4, 3, &Binaries::find()?, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize --waiting -y")?;
        let (proof, voters) = shop.proved("node-1", "")?;
        let key = |n: u16| SecretKey::from_bytes(&std::array::from_fn(|at| n.to_le_bytes()[at % 2]));
        let keys = Vec::from_iter((0..450).map(key));
        shop.rewrite_history(&proof, &Vec::from_iter(keys.iter().map(|key| vec![key])))?;
        shop.site.start()?;
        shop.cannot_prove("the previous ones have not signed")?;
        shop.alert_is("voter-history-nearly-full", true)?;
        ensure!(shell(&shop.site, "qb site verify").is_err());

        // The remedy of that alert and of `proofs-failing`.
        let leader = shop.site.wait_for_leader()?;
        let rest = Vec::from_iter(voters.iter().filter(|name| **name != leader));
        rest.iter().try_for_each(|name| shop.site.agent(name)?.stop())?;
        shell(&shop.site, "qb site recover --force --confirm lyon")?;
        rest.iter().try_for_each(|name| shop.site.start_one(name))?;
        ensure!(shop.proved(&leader, "")?.0.why.is_none());
        shop.alert_is("voter-history-nearly-full", false)?;
        shop.can_be_backed_up()
    })
}

#[test]
fn machines_join_and_return_although_the_trust_log_is_over_its_limit() -> Result<()> {
    Shop::test(5, 4, &Binaries::find()?, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize node-2 -y")?;
        shop.shelve("node-2")?;
        for n in 0.. {
            let viewer = Signatory::fresh(&format!("viewer-{n}"))?;
            let keys = vec![NewKey { key: viewer.public_key(), class: KeyClass::Cli, expires_ms: None }];
            let add = Action::AdminAdd { admin: viewer.admin, name: "V".into(), role: Role::Viewer, keys };
            if !shop.change_trust(add)? {
                break;
            }
        }
        for admin in ["viewer-0", "viewer-1", "viewer-2"] {
            let admin = admin.parse()?;
            ensure!(shop.change_trust(Action::AdminRemove { admin, reason: RevokeReason::Retired })?);
        }

        shell(&shop.site, "qb node authorize node-3 node-4 -y")?;
        let (proof, _) = shop.proved("node-3", "node-2")?;
        ensure!(proof.trust.iter().map(|entry| entry.envelope.len()).sum::<usize>() > TRUST_BYTES);
        shop.site.agent("node-1")?.kill();
        shop.start_with_peer("node-2", "node-3")?;
        shop.takes_orders("node-2", "back=yes")?;

        shop.site.agent("node-2")?.stop()?;
        shop.site.agent("node-4")?.kill();
        eventually(GROWN, "the site is recovered", || {
            shop.qb("node-3", &["site", "recover", "--force", "--confirm", "lyon"])?.ended(0)
        })?;
        shop.site.start_one("node-2")?;
        shop.takes_orders("node-2", "back=again")
    })
}

#[test]
fn a_proof_of_voters_that_are_lost_does_not_prevent_a_recovery() -> Result<()> {
    Shop::test(6, 5, &Binaries::find()?, |shop| {
        shell(&shop.site, "qb node authorize node-1 -y; qb node authorize node-2 -y")?;
        shop.shelve("node-2")?;
        shell(&shop.site, "qb node authorize --waiting -y")?;
        let (_, voters) = shop.proved("node-1", "node-2")?;
        // It does not vote, so it can only pass on what the voters signed.
        let witness = others(5, &voters).pop().context("all machines vote")?;
        shop.proved(&witness, "node-2")?;
        voters.iter().try_for_each(|name| shop.site.agent(name).map(qb_tests::agent::Agent::kill))?;

        shop.start_with_peer("node-2", &witness)?;
        eventually(2 * GROWN, "the spare has verified the proof", || {
            let site: Value = shop.get("node-2", "")?;
            ensure!(site["waiting_on"].to_string().contains("has a newer one"), "{}", site["waiting_on"]);
            Ok(())
        })?;
        let refused = shop.qb("node-2", &["site", "recover", "--confirm", "lyon"])?.ended(3)?;
        ensure!(refused.stderr.contains("has a newer one"), "{refused:?}");
        shop.qb("node-2", &["site", "recover", "--force", "--confirm", "lyon"])?.ended(0)?;
        shop.takes_orders("node-2", "recovered=yes")
    })
}
