//! A relay in the wrong hands sends what it likes over its link, and has a provider of its own.

use anyhow::{Result, ensure};
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::sso;
use qb_tests::oidc::{CLI_CLIENT, Provider};
use qb_tests::signing::Signatory;
use qb_tests::wait::eventually;

use super::by_hand::{Holder, invalid, outcome, trusted};
use crate::SOON;
use crate::hostile_relay::Taken;

#[test]
fn a_relay_can_make_up_nobody() {
    let mut taken = Taken::founded(95).expect("a site starts");
    let result = swaps(&mut taken);
    taken.or_logs(result);
}

fn swaps(taken: &mut Taken) -> Result<()> {
    let (site, provider) = (taken.id, Provider::open(&taken.site.dir.join("provider"))?);
    let send = |taken: &Taken, envelope: &[u8]| {
        let path = format!("/v1/sites/{site}/intents?wait=20s");
        anyhow::Ok(outcome(&taken.relay.request("POST", &path, envelope)?))
    };
    let set = Action::SsoSet { provider: trusted(&provider, vec![taken.node])?, keys: Vec::new() };
    let set = taken.mira.sign(&taken.mira.intent(site, &taken.site.head()?, set)?)?;
    ensure!(send(taken, &set)? == "done", "the provider is not set");
    let ana = Holder::minted(&provider, site, |_| {})?;
    let honest = ana.order(site, &taken.site.head()?, taken.label("honest")?)?;
    eventually(SOON, "the one machine fetches the keys, and Ana's order counts", || {
        let outcome = send(taken, &honest)?;
        ensure!(outcome == "done", "{outcome}");
        Ok(())
    })?;

    let (head, stolen) = (taken.site.head()?, taken.label("stolen")?);
    let mut lies = Vec::new();
    for (case, holder, code) in invalid(&provider, site)? {
        lies.push((case, holder.order(site, &head, stolen.clone())?, code));
    }
    // It has seen Ana's token, and her signature of another order.
    let as_ana = || Signatory::of_key(ana.signer.admin.as_str(), taken.relay.key());
    let with_own_key = Holder { signer: as_ana()?, site, token: ana.token.clone() };
    lies.push(("her token with its key", with_own_key.order(site, &head, stolen.clone())?, "unsigned"));
    let mut moved = ana.signer.intent(site, &head, stolen.clone())?.sign(&[])?;
    for line in Envelope::parse(&honest)?.signatures() {
        moved.add_signature(line.keyid.parse()?, line.sig.clone());
    }
    lies.push(("her signature on another order", moved.to_bytes(), "unsigned"));
    // Its own provider claims the real one's name, and it offers that provider's keys in every name that it knows.
    let own = Provider::open(&taken.site.dir.join("own"))?;
    let token = own.mint(&provider.claims("ana", &["ops"], CLI_CLIENT, &with_own_key.nonce()))?;
    let of_own = Holder { token, ..with_own_key };
    let keys = Action::SsoKeys { issuer: provider.issuer().to_owned(), keys: sso::parse_jwks(&own.jwks()?)? };
    for author in [sso::MACHINES, "mira"] {
        let relay = Signatory::of_key(author, taken.relay.key())?;
        lies.push(("its keys", relay.sign(&relay.intent(site, &head, keys.clone())?)?, "unsigned"));
    }
    lies.push(("its keys, by its token", of_own.order(site, &head, keys)?, "sso_signature"));
    lies.push(("its token", of_own.order(site, &head, stolen)?, "sso_signature"));

    let mut wrong = Vec::new();
    for (case, envelope, code) in lies {
        let outcome = send(taken, &envelope)?;
        wrong.extend((outcome != code).then(|| format!("{case}: {outcome}, not {code}")));
    }
    ensure!(wrong.is_empty(), "{wrong:?}");
    ensure!(taken.site.head()?.trust == head.trust, "the trust log has changed");
    ensure!(taken.labels()? == ["rack=honest"], "{:?}", taken.labels()?);
    taken.site.qb.ok(&["audit", "verify"]).map(drop)
}
