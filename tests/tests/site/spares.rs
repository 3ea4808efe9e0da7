//! Machines that return after all others that they knew were replaced. Loopback has no multicast.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{Action, KeyClass, NewKey, RevokeMode, RevokeReason, Role};
use qb_tests::agent::{Agent, Spec};
use qb_tests::binaries::Binaries;
use qb_tests::command::Ran;
use qb_tests::http;
use qb_tests::signing::Signatory;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::through_relay::Linked;
use super::{GROWN, SOON, grown};

const NET: u8 = 214;
/// The first voters. The last one is switched off while it votes.
const FOUNDERS: [&str; 3] = ["node-1", "node-2", "node-3"];
const SPARES: [&str; 5] = ["same-address", "by-relay", "after-recovery", "revoked", "revoked-by-ana"];
const SUCCESSORS: [&str; 3] = ["new-1", "new-2", "new-3"];

#[test]
fn spares_return_to_a_site_of_strangers() -> Result<()> {
    let (mut linked, _) = Linked::founded(NET, |_| ())?;
    let result = Shop(&mut linked).story();
    linked.or_logs(result);
    Ok(())
}

struct Shop<'a>(&'a mut Linked);

impl Shop<'_> {
    fn story(&mut self) -> Result<()> {
        let voter = self.replace_all().context("replacing all machines")?;

        self.restart_at("by-relay", 61)?;
        self.rejoins("by-relay")?;
        self.0.relay.kill();

        self.0.site.start_one("same-address")?;
        self.rejoins("same-address")?;

        self.restart_at(voter, 62)?;
        self.explains(voter, "/peers")?;
        self.list_peer(voter)?;
        self.rejoins(voter)?;

        self.add("newcomer")?;
        self.logs("newcomer", "/peers")?;
        self.list_peer("newcomer")?;
        self.authorize("new-1", &["newcomer"])?;
        self.rejoins("newcomer")?;

        self.is_kept_from_recovering("revoked", "was revoked")?;
        let forced = self.qb("revoked", &["site", "recover", "--confirm", "lyon", "--force"])?.ended(3)?;
        ensure!(forced.stderr.contains("was revoked"), "{forced:?}");
        self.is_kept_from_recovering("revoked-by-ana", "cannot verify")?;

        self.0.site.agent("new-2")?.kill();
        self.0.site.agent("new-3")?.kill();
        eventually(SOON, "the site is recovered", || {
            self.qb("new-1", &["site", "recover", "--force", "--confirm", "lyon"])?.ended(0)
        })?;
        self.list_peer("after-recovery")?;
        self.0.site.start_one("after-recovery")?;
        self.rejoins("after-recovery")
    }

    /// Shelves the spares and a voter, whose name it returns, and replaces the machines that stay.
    fn replace_all(&mut self) -> Result<&'static str> {
        grown(&mut self.0.site)?;
        SPARES.iter().try_for_each(|name| self.add(name))?;
        self.authorize("node-1", &SPARES)?;
        let voters = self.voters("node-1")?;
        ensure!(voters == FOUNDERS, "{voters:?}");
        for name in SPARES.into_iter().chain(["node-3"]) {
            eventually(SOON, "the spare has the site's state", || self.id_of(name, name))?;
            self.0.site.agent(name)?.stop()?;
        }

        let (mira, ana) = (self.0.site.founder()?, Signatory::fresh("ana")?);
        let keys = vec![NewKey { key: ana.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let admin = ana.admin.clone();
        let add = Action::AdminAdd { admin: admin.clone(), name: "Ana".into(), role: Role::Owner, keys };
        self.order("node-1", &mira, &add)?;
        self.revoke("node-1", &mira, "revoked")?;
        self.revoke("node-1", &ana, "revoked-by-ana")?;
        self.order("node-1", &mira, &Action::AdminRemove { admin, reason: RevokeReason::Retired })?;

        SUCCESSORS.iter().try_for_each(|name| self.add(name))?;
        self.authorize("node-1", &SUCCESSORS)?;
        self.await_replacement("node-3")?;
        for name in &FOUNDERS[..2] {
            self.revoke("new-1", &mira, name)?;
            self.await_replacement(name)?;
            self.0.site.agent(name)?.kill();
        }
        Ok("node-3")
    }

    /// Starts a new machine with the enrolment file of the first day.
    fn add(&mut self, name: &str) -> Result<()> {
        let site = &mut self.0.site;
        let (last, zone) =
            (11 + u8::try_from(site.agents.len())?, format!("rack-{}", site.agents.len() % 3 + 1));
        let spec = Spec { name: name.to_owned(), address: [127, 0, NET, last].into(), zone };
        site.agents.push(Agent::new(spec, &site.dir, &site.enrolment, &Binaries::find()?));
        site.start_one(name)
    }

    fn restart_at(&mut self, name: &str, last: u8) -> Result<()> {
        self.0.site.agent(name)?.spec.address = [127, 0, NET, last].into();
        self.0.site.start_one(name)
    }

    fn list_peer(&mut self, name: &str) -> Result<()> {
        let address = self.0.site.agent("new-1")?.spec.address;
        Ok(std::fs::write(self.0.site.agent(name)?.state.join("peers"), format!("{address}\n"))?)
    }

    fn authorize(&mut self, door: &str, names: &[&str]) -> Result<()> {
        for name in names {
            eventually(SOON, "the machine knocks", || self.id_of(door, name))?;
        }
        self.qb(door, &[&["node", "authorize", "-y"], names].concat())?.ended(0).map(drop)
    }

    fn revoke(&mut self, door: &str, by: &Signatory, name: &str) -> Result<()> {
        let node = self.id_of(door, name)?.parse()?;
        self.order(door, by, &Action::NodeRevoke { node, then: RevokeMode::Isolate })
    }

    fn order(&mut self, door: &str, by: &Signatory, action: &Action) -> Result<()> {
        let head = serde_json::from_value(self.get(door, "/head")?)?;
        let envelope = by.sign(&by.intent(self.0.id, &head, action.clone())?)?;
        let socket = self.0.site.agent(door)?.socket();
        let answer = http::post(&socket, "/v1/sites/lyon/intents?wait=25s", &envelope)?;
        ensure!(answer.text("state") == "done", "{}", answer.json());
        Ok(())
    }

    /// Waits until three others vote, and have signed a checkpoint.
    fn await_replacement(&mut self, gone: &str) -> Result<()> {
        eventually(GROWN * 3, &format!("{gone} is replaced"), || {
            let voters = self.voters("new-1")?;
            let is_other =
                |voter: &String| voter != gone && (voter.starts_with("new-") || voter.starts_with("node-"));
            ensure!(voters.len() == 3 && voters.iter().all(is_other), "{voters:?}");
            let proof =
                serde_json::from_value::<qb_model::attest::Attestation>(self.get("new-1", "/attestation")?)?;
            let signers = qb_model::attest::verify(self.0.id, &proof.decode()?)?.voters.nodes;
            for voter in &voters {
                ensure!(signers.contains(&self.id_of("new-1", voter)?.parse()?), "{voter} has not signed");
            }
            Ok(())
        })
    }

    /// Waits until a machine's door takes an order. Then switches it off, so that the next spare cannot find the site by it.
    fn rejoins(&mut self, name: &str) -> Result<()> {
        eventually(GROWN * 2, &format!("{name} has caught up"), || {
            let (own, theirs) = (self.voters(name)?, self.voters("new-1")?);
            ensure!(
                own == theirs && self.leader_wait(name)?.is_null(),
                "{own:?}: {}",
                self.leader_wait(name)?
            );
            self.qb(name, &["node", "label", name, "back=yes", "-y"])?.ended(0)
        })?;
        eventually(SOON, "the site has its order", || {
            let node = self.get("new-1", &format!("/nodes/{name}"))?;
            ensure!(node["labels"][0] == "back=yes", "{node}");
            Ok(())
        })?;
        self.0.site.agent(name).map(Agent::kill)
    }

    fn is_kept_from_recovering(&mut self, name: &str, why: &str) -> Result<()> {
        self.list_peer(name)?;
        self.0.site.start_one(name)?;
        let first = self.leader_wait(name)?;
        ensure!(first["command"] != "qb site recover", "{first}");
        let waits = self.explains(name, why)?.to_string();
        ensure!(waits.contains("qb-agent identity reset") && !waits.contains("site recover"), "{waits}");
        let refused = self.qb(name, &["site", "recover", "--confirm", "lyon"])?.ended(3)?;
        ensure!(refused.stderr.contains(why), "{refused:?}");
        Ok(())
    }

    /// Waits until a machine's door and its log have these words. Returns what the door waits on.
    fn explains(&mut self, name: &str, words: &str) -> Result<Value> {
        let waits = eventually(GROWN, &format!("the door of {name} says why"), || {
            let waits = self.leader_wait(name)?;
            ensure!(waits["text"].as_str().is_some_and(|text| text.contains(words)), "{waits}");
            Ok(waits)
        })?;
        self.logs(name, words).map(|()| waits)
    }

    fn logs(&mut self, name: &str, words: &str) -> Result<()> {
        eventually(SOON, &format!("the log of {name} says why"), || {
            let log = self.0.site.agent(name)?.tail(200);
            ensure!(log.contains(words), "{log}");
            Ok(())
        })
    }

    fn leader_wait(&mut self, door: &str) -> Result<Value> {
        let site = self.get(door, "")?;
        let mut all = site["waiting_on"].as_array().into_iter().flatten();
        Ok(all.find(|waits| waits["code"] == "site.leader").cloned().unwrap_or_default())
    }

    fn voters(&mut self, door: &str) -> Result<Vec<String>> {
        let site: qb_tests::views::Site = serde_json::from_value(self.get(door, "")?)?;
        let mut voters = Vec::from_iter(site.voters.into_iter().map(|voter| voter.host));
        voters.sort();
        Ok(voters)
    }

    /// The key of a machine, at a door that has the site's state.
    fn id_of(&mut self, door: &str, name: &str) -> Result<String> {
        let node = self.get(door, &format!("/nodes/{name}"))?;
        ensure!(door != name || node["state"] == "pool", "{node}");
        node["id"].as_str().map(str::to_owned).context("no id")
    }

    fn get(&mut self, door: &str, leaf: &str) -> Result<Value> {
        http::get(&self.0.site.agent(door)?.socket(), &format!("/v1/sites/lyon{leaf}"))
    }

    fn qb(&mut self, door: &str, args: &[&str]) -> Result<Ran> {
        let door = format!("--door=unix:{}", self.0.site.agent(door)?.socket().display());
        self.0.site.qb.run(&[&[door.as_str()], args].concat())
    }
}
