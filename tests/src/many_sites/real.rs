//! A site of real agents as a [`Member`]. Forged offers reach it at its socket, by the route that a relay uses.

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_link::fleet::{SyncRequest, SyncResponse};
use qb_model::fleet::sync::{Offer, Want};
use qb_model::plan::fleet::Observed;
use qb_model::wire::{Form, body_exact};
use serde_json::Value;

use super::Member;
use super::machine::order_of;
use crate::http::{self, Answer};
use crate::relay::Door;
use crate::signing::Signatory;
use crate::site::Site;

fn send(site: &mut Site, offer: Option<Offer>) -> Result<Answer> {
    http::post_bytes(
        &site.door()?,
        &site.path("/fleet"),
        &SyncRequest { offer, ..SyncRequest::default() }.encode(),
    )
}

fn ask(site: &mut Site) -> Result<SyncResponse> {
    let answer = send(site, None)?;
    ensure!(answer.status == 200, "{} {}", answer.status, answer.text("detail"));
    Ok(SyncResponse::decode(&answer.body)?)
}

fn restart(site: &mut Site, options: &[String]) -> Result<()> {
    site.kill();
    site.agents.iter_mut().for_each(|agent| agent.options = options.to_vec());
    site.start()
}

impl Member for Site {
    fn connect(&mut self) -> Result<()> {
        restart(self, &[])
    }

    fn disconnect(&mut self) -> Result<()> {
        // Nothing listens at this port of the site's own address.
        let proxy = format!("--relay-proxy=http://{}:7999", self.agents[0].spec.address);
        restart(self, &[proxy])
    }

    fn position(&mut self) -> Result<Want> {
        ask(self)?.want.context("it is in no fleet")
    }

    fn deliver(&mut self, offer: Offer) -> Result<()> {
        send(self, Some(offer)).map(drop)
    }

    fn applied(&mut self) -> Result<Vec<u64>> {
        let audit: Value = self.get("/audit?limit=500")?;
        let mut orders = Vec::new();
        for view in audit["records"].as_array().context("the audit log has no records")? {
            let bytes = STANDARD.decode(view["record"].as_str().context("a record has no bytes")?)?;
            orders.extend(order_of(&body_exact(Form::First, &bytes)?));
        }
        Ok(orders)
    }

    fn admits(&mut self, person: &Signatory) -> Result<bool> {
        let door = Door::of(&self.agents[0]);
        // A refused login counts only at a door that works.
        door.clone().log_in(&self.founder()?)?;
        Ok(door.log_in(person).is_ok())
    }

    fn set_health(&mut self, _: Observed) -> Result<()> {
        bail!("a real site observes its own health")
    }

    fn diagnosis(&mut self) -> String {
        format!("{:?}\n{}", ask(self).map(|response| response.report), self.tails(15))
    }
}
