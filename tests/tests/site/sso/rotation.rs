//! The provider signs with a key that it has not announced.

use std::thread;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_tests::oidc::Provider;
use qb_tests::relay::Door;
use qb_tests::wait::eventually;
use serde_json::json;

use super::Company;
use super::by_hand::{Holder, outcome};
use crate::SOON;
use crate::through_relay::Linked;

#[test]
fn the_first_login_and_order_after_a_rotation_succeed() {
    let (mut linked, at_relay) = Linked::founded(215, |_| ()).expect("a site starts");
    let provider = Provider::open_https(&linked.site.dir.join("provider")).expect("the provider starts");
    let result = Company { linked: &mut linked, provider, at_relay }.rotations();
    linked.or_logs(result);
}

impl Company<'_> {
    fn rotations(&self) -> Result<()> {
        self.machines_fetch_the_keys()?;
        let mut refused = Vec::new();
        for (door, origin) in self.doors() {
            self.provider.rotate()?;
            refused.extend(self.ana()?.enter(&door, &origin).err().map(|error| error.to_string()));
        }
        // In an owner's session, so that the order is the first to bring the new key.
        let (machine, _) = &self.doors()[0];
        let on_site = machine.clone().log_in(&self.linked.site.founder()?)?;
        for (place, session) in [("site", &on_site), ("relay", &self.at_relay)] {
            self.provider.rotate()?;
            let answer =
                session.post("/v1/sites/lyon/intents?wait=10s", &self.label(&self.ana()?, place)?)?;
            if outcome(&answer) != "done" {
                refused.push(format!("no order at the {place}: {}", answer.json()));
            }
        }
        ensure!(refused.is_empty(), "{refused:#?}");
        eventually(SOON, "the audit verifies", || self.linked.site.qb.ok(&["audit", "verify"]).map(drop))?;
        self.doors().into_iter().zip([16, 64]).try_for_each(|((door, origin), places)| {
            self.few_strangers_wait(&door, &origin, places).with_context(|| origin.clone())
        })
    }

    /// Sends more forged tokens than may wait. At the relay, every second one names a provider that no site trusts.
    fn few_strangers_wait(&self, door: &Door, origin: &str, places: usize) -> Result<()> {
        const SURPLUS: usize = 4;
        let forged = |issuer: &str| {
            let holder =
                Holder::minted(&self.provider, self.linked.id, |claims| claims["iss"] = json!(issuer))?;
            let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256","kid":"invented"}"#);
            let (_, rest) = holder.token.split_once('.').context("no token")?;
            anyhow::Ok(Holder { token: format!("{header}.{rest}"), ..holder })
        };
        let other =
            if origin == self.linked.relay.url() { "https://login.example" } else { self.provider.issuer() };
        let holders = [forged(self.provider.issuer())?, forged(other)?];
        let logins = holders.iter().cycle().take(places + SURPLUS).map(|holder| holder.login(door, origin));
        let logins: Vec<Vec<u8>> = logins.collect::<Result<_>>()?;
        thread::scope(|scope| {
            let sent =
                Vec::from_iter(logins.iter().map(|login| scope.spawn(|| door.post("/v1/login", login))));
            let refused = eventually(SOON, "the surplus is refused", || {
                let count = sent.iter().filter(|one| one.is_finished()).count();
                ensure!(count >= SURPLUS, "{count}");
                Ok(count)
            })?;
            ensure!(refused == SURPLUS, "{refused} of {} were refused first", sent.len());
            let mut first = None;
            for one in sent {
                let answer = one.join().ok().context("the login panicked")??.json();
                ensure!(
                    answer["type"] == "sso_signature"
                        && *first.get_or_insert_with(|| answer.clone()) == answer,
                    "{answer}"
                );
            }
            Ok(())
        })
    }
}
