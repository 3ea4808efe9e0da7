//! Single sign-on with a real provider over https, three agents with their executors, and a relay.

mod by_hand;
mod compaction;
mod hostile;
mod rotation;

use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{Action, KeyClass, Label, NewKey, Role};
use qb_model::sso;
use qb_tests::binaries::Binaries;
use qb_tests::command::{Qb, Ran};
use qb_tests::oidc::{CLI_CLIENT, PORTAL_CLIENT, Provider};
use qb_tests::relay::Door;
use qb_tests::signing::Signatory;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::{Value, json};

use self::by_hand::{Holder, invalid, outcome, trusted};
use crate::through_relay::Linked;
use crate::{GROWN, SOON, cluster_is, grown};

/// The site, its provider, and the owner's session at the relay.
struct Company<'a> {
    linked: &'a mut Linked,
    provider: Provider,
    at_relay: Door,
}

#[test]
fn people_sign_with_their_company_login() {
    let exec = Binaries::find().and_then(Binaries::with_exec).expect("the programs").exec;
    let apart =
        |site: &mut Site| site.agents.iter_mut().for_each(|agent| agent.executor = Some(exec.clone()));
    let (mut linked, at_relay) = Linked::founded(94, apart).expect("a site starts");
    let provider = Provider::open_https(&linked.site.dir.join("provider")).expect("the provider starts");
    let result = Company { linked: &mut linked, provider, at_relay }.story();
    linked.or_logs(result);
}

impl Company<'_> {
    fn story(&mut self) -> Result<()> {
        self.machines_fetch_the_keys().context("setting up")?;
        self.an_operator_signs().context("Ana")?;
        self.others_get_less().context("Vic, Dev and Nobody")?;
        self.invalid_logins_are_refused().context("invalid logins")?;
        self.replays_do_nothing().context("replays")?;
        self.no_login_is_an_owner().context("limits of a login")?;
        self.an_owner_ends_logins().context("revocation")?;
        let away = self.two_machines_follow_a_rotation().context("rotation")?;
        self.the_site_outlasts_its_provider(&away).context("outage")
    }

    fn machines_fetch_the_keys(&self) -> Result<()> {
        let authority = self.provider.authority().display().to_string();
        let set = |ops: &str| {
            let line = format!(
                "sso set -y --issuer {} --cli-client {CLI_CLIENT} --portal-client {PORTAL_CLIENT} --group ops:{ops} \
                 --group support:viewer --group shop-devs:none --machines node-1,node-2,node-3 --ca-file",
                self.provider.issuer()
            );
            self.linked.site.qb.run(&Vec::from_iter(line.split(' ').chain([authority.as_str()])))
        };
        set("owner")?.ended(2)?;
        set("operator")?.ended(0)?;
        self.await_keys()?;
        for (door, origin) in self.doors() {
            eventually(SOON, "the door knows the keys", || self.ana()?.enter(&door, &origin))?;
        }
        Ok(())
    }

    fn an_operator_signs(&mut self) -> Result<()> {
        let (ran, through_relay) = self.log_in("ana", &self.linked.relay.url())?;
        ran.ended(0)?;
        self.linked.site.qb.ok(&["cluster", "create", "shop", "-y"])?;
        through_relay.ok(&["cluster", "attach", "shop", "node-2", "node-3", "-y"])?;
        cluster_is(&mut self.linked.site, "shop", "ready")?;
        let (ran, on_site) = self.log_in("ana", &self.linked.site.agents[0].url())?;
        ran.ended(0)?;
        on_site.ok(&["node", "label", "node-1", "rack=ana", "-y"])?;
        let audit = on_site.ok(&["audit", "list"])?.stdout;
        ensure!(audit.lines().any(|line| line.contains("ana") && line.contains("attach")), "{audit}");
        self.label_is("ana")
    }

    fn others_get_less(&mut self) -> Result<()> {
        let relay = self.linked.relay.url();
        let vic = self.log_in("vic", &relay)?.1;
        ensure!(vic.ok(&["node", "list"])?.stdout.contains("node-3"), "Vic sees no nodes");
        let proposed = vic.run(&["node", "label", "node-1", "rack=vic", "-y", "--propose"])?.ended(7)?;
        let viewer =
            Holder::minted(&self.provider, self.linked.id, |claims| claims["groups"] = json!(["support"]))?;
        let order = self.label(&viewer, "viewer")?;
        self.ends_as(&order, "role")?;
        self.label_is("ana")?;
        let after = proposed.stderr.split_once("qb intent approve ").map(|(_, after)| after);
        let proposal = after.and_then(|text| text.split(|c: char| !c.is_ascii_alphanumeric()).next());
        let proposal = proposal.with_context(|| format!("{proposed:?}"))?;
        self.linked.site.qb.ok(&["intent", "approve", proposal, "-y"])?;
        self.label_is("vic")?;

        let (ran, dev) = self.log_in("dev", &relay)?;
        ran.ended(0)?;
        let listed = dev.run(&["node", "list"])?;
        ensure!(listed.code != 0 && !listed.stdout.contains("node-"), "{listed:?}");
        let developer =
            Holder::minted(&self.provider, self.linked.id, |claims| claims["groups"] = json!(["shop-devs"]))?;
        for (door, origin) in self.doors() {
            let session = developer.enter(&door, &origin)?;
            for leaf in [
                "",
                "/nodes",
                "/clusters",
                "/admins",
                "/audit",
                "/attestation",
                "/alerts",
                "/intents",
                "/head",
            ] {
                let status = session.status(&format!("/v1/sites/{}{leaf}", self.linked.id))?;
                ensure!(matches!(status, 403 | 404), "a developer gets {status} for {leaf:?} at {origin}");
            }
        }
        let order = self.label(&developer, "dev")?;
        self.ends_as(&order, "unsigned")?;

        self.provider.disable("vic")?;
        for (account, words) in [("nobody", "no group"), ("vic", "disabled")] {
            let (ran, qb) = self.log_in(account, &self.linked.site.agents[0].url())?;
            ensure!(ran.code != 0 && ran.stderr.contains(words), "{ran:?}");
            ensure!(qb.run(&["node", "list"])?.code != 0, "{account} reads the site");
        }
        Ok(())
    }

    fn invalid_logins_are_refused(&mut self) -> Result<()> {
        let mut logins = Vec::new();
        for (case, holder, code) in invalid(&self.provider, self.linked.id)? {
            let order = self.label(&holder, "invalid")?;
            self.ends_as(&order, code).context(case)?;
            let answer = self.at_relay.post("/v1/sites/lyon/intents?wait=10s", &order)?;
            ensure!(answer.status == 422, "{case}, at the relay: {}", answer.json());
            for (door, origin) in self.doors() {
                // Side by side, since a relay refuses an unknown key only after it has waited for it.
                let login = holder.login(&door, &origin)?;
                logins.push((case, origin, std::thread::spawn(move || door.post("/v1/login", &login))));
            }
        }
        for (case, origin, login) in logins {
            let answer = login.join().ok().context("the login panicked")??;
            ensure!(matches!(answer.status, 401 | 403 | 422), "{case}, at {origin}: {}", answer.json());
        }
        self.label_is("vic")
    }

    fn replays_do_nothing(&mut self) -> Result<()> {
        let ana = self.ana()?;
        let (first, second) = (self.label(&ana, "first")?, self.label(&ana, "second")?);
        self.ends_as(&first, "done")?;
        self.ends_as(&second, "done")?;
        let again = self.linked.site.send(&first)?.json();
        ensure!(again["duplicate"] == true, "{again}");
        let doors = self.doors();
        for (door, origin) in &doors {
            let login = ana.login(door, origin)?;
            ensure!(door.post("/v1/login", &login)?.status == 200, "no login at {origin}");
            for (other, at) in &doors {
                let answer = other.post("/v1/login", &login)?;
                ensure!(
                    answer.text("type") == "login_nonce",
                    "the login of {origin}, again at {at}: {}",
                    answer.json()
                );
            }
        }
        self.label_is("second")
    }

    fn no_login_is_an_owner(&mut self) -> Result<()> {
        let (site, head) = (self.linked.id, self.linked.site.head()?);
        let (ana, in_page) =
            (self.ana()?, Holder::of_portal(&self.provider, site, &self.linked.relay.url())?);
        let order = self.label(&in_page, "page")?;
        self.ends_as(&order, "done")?;
        let backup = serde_json::from_value(json!({"cluster.backup": {"cluster": "shop"}}))?;
        self.ends_as(&in_page.order(site, &head, backup)?, "key_class")?;

        let key =
            NewKey { key: Signatory::fresh("eve")?.public_key(), class: KeyClass::Cli, expires_ms: None };
        let add = Action::AdminAdd {
            admin: "eve".parse()?,
            name: "Eve".into(),
            role: Role::Owner,
            keys: vec![key],
        };
        self.ends_as(&ana.order(site, &head, add)?, "role")?;
        let keys =
            Action::SsoKeys { issuer: self.provider.issuer().to_owned(), keys: vec![sso::example::key(1)] };
        self.ends_as(&ana.order(site, &head, keys)?, "role")?;
        let mut generous = trusted(&self.provider, Vec::new())?;
        generous.groups[0].role = Some(Role::Owner);
        let mira = self.linked.site.founder()?;
        let set = mira.intent(site, &head, Action::SsoSet { provider: generous, keys: Vec::new() })?;
        self.ends_as(&mira.sign_payload(set.to_payload()), "malformed")?;
        ensure!(self.linked.site.head()?.trust == head.trust, "the trust log has changed");
        Ok(())
    }

    fn an_owner_ends_logins(&mut self) -> Result<()> {
        let ana = self.ana()?;
        let sessions: Result<Vec<Door>> =
            self.doors().iter().map(|(door, origin)| ana.enter(door, origin)).collect();
        self.linked.site.qb.ok(&["sso", "revoke", "ana@example.com", "-y"])?;
        let order = self.label(&ana, "revoked")?;
        self.ends_as(&order, "sso_revoked")?;
        for session in sessions? {
            eventually(SOON, "her session ends", || {
                let status = session.status("/v1/sites/lyon/nodes")?;
                ensure!(status == 401, "{status}");
                Ok(())
            })?;
        }
        let order = self.label(&self.olga()?, "olga")?;
        self.ends_as(&order, "done")
    }

    /// Returns the name of the machine that it killed.
    fn two_machines_follow_a_rotation(&mut self) -> Result<String> {
        let site = &mut self.linked.site;
        grown(site)?;
        let leader = site.wait_for_leader()?;
        let away = if leader == "node-3" { "node-2" } else { "node-3" };
        site.agent(away)?.kill();
        site.agent(away)?.kill_executor();
        let old = self.olga()?;
        self.provider.rotate()?;
        self.provider.drop_old_keys()?;
        let order = self.label(&self.olga()?, "rotated")?;
        // The order asks the machines to fetch. By themselves, they would take longer than this waits.
        eventually(GROWN, "a token of the new key counts", || self.ends_as(&order, "done"))?;
        self.await_keys()?;
        let order = self.label(&old, "old")?;
        self.ends_as(&order, "sso_signature")?;
        Ok(away.to_owned())
    }

    fn the_site_outlasts_its_provider(&mut self, away: &str) -> Result<()> {
        let (olga, keys) = (self.olga()?, self.keys()?);
        self.provider.stop();
        self.linked.site.start_one(away)?;
        eventually(SOON, "the restarted machine tries the provider", || {
            let log = self.linked.site.agent(away)?.tail(200);
            ensure!(log.contains("cannot refresh the keys for single sign-on: cannot reach"), "{log}");
            Ok(())
        })?;
        let order = self.label(&olga, "outage")?;
        self.ends_as(&order, "done")?;
        ensure!(self.keys()? == keys, "the outage changed the keys");

        // It replays orders whose tokens a key signed that is gone, and whose logins have ended.
        let door = format!("--door=unix:{}", self.linked.site.agent(away)?.socket().display());
        let owner = self.linked.site.qb.clone();
        owner.ok(&[&door, "node", "label", "node-1", "rack=mira", "-y"])?;
        self.label_is("mira")?;
        cluster_is(&mut self.linked.site, "shop", "ready")?;
        owner.ok(&[&door, "audit", "verify"])?;
        owner.ok(&["sso", "remove", "--confirm", "lyon"])?;
        let order = self.label(&olga, "removed")?;
        let answer = self.linked.site.send(&order)?;
        ensure!(matches!(answer.status, 400 | 403), "a login outlasts its provider: {}", answer.json());
        owner.ok(&["audit", "verify"]).map(drop)
    }

    /// Runs `qb login` on a new computer, and logs in where it points to. Returns how it ended, and that computer's `qb`.
    fn log_in(&self, account: &str, address: &str) -> Result<(Ran, Qb)> {
        let site = &self.linked.site;
        let dir = tempfile::Builder::new().prefix(account).tempdir_in(&site.dir)?.keep();
        let (qb, log) = (Qb { config: dir.join("config.toml"), ..site.qb.clone() }, dir.join("log"));
        let args = ["login", address, "--site", &self.linked.id.to_string(), "--no-open"];
        let mut process = qb.start(&args, &log)?;
        let url = eventually(SOON, "qb login prints an address", || {
            let text = fs::read_to_string(&log)?;
            let line =
                text.split_inclusive('\n').find(|line| line.contains("/auth?") && line.ends_with('\n'));
            line.map(|line| line.trim().to_owned()).with_context(|| text.clone())
        })?;
        self.provider.login(&url, account)?;
        let code = process.wait(SOON)?.code().context("a signal ended qb login")?;
        let ran =
            Ran { line: args.join(" "), code, stdout: String::new(), stderr: fs::read_to_string(&log)? };
        ensure!(!ran.stderr.contains("eyJ"), "qb login printed a token");
        Ok((ran, qb))
    }

    fn ana(&self) -> Result<Holder> {
        Holder::minted(&self.provider, self.linked.id, |_| {})
    }

    /// Another operator.
    fn olga(&self) -> Result<Holder> {
        Holder::minted_for("olga", &self.provider, self.linked.id, |_| {})
    }

    /// A machine's door and the relay's, each with its origin.
    fn doors(&self) -> [(Door, String); 2] {
        let (agent, relay) = (&self.linked.site.agents[0], &self.linked.relay);
        [(Door::of(agent), agent.url()), (relay.door(), relay.url())]
    }

    fn keys(&self) -> Result<Value> {
        Ok(self.linked.site.qb.json(&["sso", "show"])?["keys"].take())
    }

    fn await_keys(&self) -> Result<()> {
        let published = json!(sso::parse_jwks(&self.provider.jwks()?)?);
        eventually(SOON, "the trust log has the provider's keys", || {
            let keys = self.keys()?;
            ensure!(keys == published, "{keys}");
            Ok(())
        })
    }

    /// An order that labels node-1.
    fn label(&self, holder: &Holder, value: &str) -> Result<Vec<u8>> {
        let site = &self.linked.site;
        let get = |leaf| qb_tests::http::get::<Value>(&site.agents[0].socket(), &site.path(leaf));
        let node = get("/nodes/node-1")?["id"].as_str().context("node-1 has no id")?.parse()?;
        let labels = vec![Label { key: "rack".parse()?, value: value.parse()? }];
        holder.order(
            self.linked.id,
            &serde_json::from_value(get("/head")?)?,
            Action::NodeLabel { node, labels },
        )
    }

    /// Sends an order to node-1.
    fn ends_as(&mut self, order: &[u8], expected: &str) -> Result<()> {
        let answer = self.linked.site.send(order)?;
        ensure!(outcome(&answer) == expected, "not {expected}: {}", answer.json());
        Ok(())
    }

    fn label_is(&mut self, value: &str) -> Result<()> {
        eventually(SOON, "node-1 has its label", || {
            let node = self.linked.site.nodes()?.into_iter().find(|node| node.name == "node-1");
            let labels = node.context("node-1 is gone")?.labels;
            ensure!(labels == [format!("rack={value}")], "{labels:?}");
            Ok(())
        })
    }
}
