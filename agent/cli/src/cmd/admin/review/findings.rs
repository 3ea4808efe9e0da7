//! What stolen keys left behind, and the actions that revert it. Pure functions of the verified site.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::Digest;
use qb_model::action::{Action, RevokeMode};
use qb_model::fields::{self, Changes, ObjectId};
use qb_model::proofs::verified::{Origin, VerifiedSite};

use super::item::{Decision, Finding, Scope};
use super::{settings, trust};
use crate::error::{CliError, sentence};
use crate::sentence::short_key;

/// The result of a review.
pub(super) struct Review {
    /// With the keys that the stolen ones added, unless those are kept.
    pub(super) scope: Scope,
    /// Keys and tokens come first, since they allow further changes.
    pub(super) findings: Vec<Finding>,
    /// A reversal also names the kept fields of its object, since a site with older agents is sent the whole object.
    signed_fields: BTreeMap<Option<ObjectId>, Changes>,
}

impl Review {
    pub(super) fn of(site: &VerifiedSite, scope: &Scope) -> Result<Self, CliError> {
        let mut scope = scope.clone();
        let mut findings = trust::findings(site, &mut scope)?;
        findings.extend(members(site, &scope));
        findings.extend(settings::findings(site, &scope));
        // The earlier policy may require more signatures for all that follows.
        findings.sort_by_key(|finding| finding.item == "policy");
        for finding in findings.iter_mut().filter(|finding| scope.keeps(&finding.item)) {
            finding.decision = Decision::Keep("as requested");
        }
        Ok(Self { signed_fields: settings::signed_fields(site, &scope), scope, findings })
    }

    /// The actions that revert the findings. The fields of one object change together, since they may depend on each other.
    pub(super) fn reversals(&self) -> Result<Vec<Action>, CliError> {
        let mut by_object = self.signed_fields.clone();
        for finding in &self.findings {
            if let Decision::RevertField(like, field, value) = &finding.decision {
                by_object.entry(ObjectId::of(like)).or_default().insert(field.clone(), value.clone());
            }
        }
        let mut actions = Vec::new();
        for finding in &self.findings {
            match &finding.decision {
                Decision::Revert(action) => actions.push(Action::clone(action)),
                Decision::RevertField(like, ..) => {
                    let Some(changes) = by_object.remove(&ObjectId::of(like)) else { continue };
                    actions.push(fields::set(like, &changes).map_err(|why| {
                        CliError::failed(sentence(&format!("cannot revert {}: {why}", finding.item)))
                            .remedy("change the setting yourself, then repeat this command")
                    })?);
                }
                _ => {}
            }
        }
        Ok(actions)
    }

    /// The held intents that are kept, once all reversals are applied.
    pub(super) fn releases(&self, site: &VerifiedSite) -> BTreeSet<Digest> {
        let stays_held = |origin: &Origin| {
            self.findings
                .iter()
                .any(|one| one.record == origin.cites.index && !matches!(one.decision, Decision::Keep(_)))
        };
        let tokens = site.tokens.values().filter(|token| token.left > 0).map(|token| &token.minted.origin);
        (tokens.chain(settings::sources(site)))
            .filter(|origin| site.is_held(origin) && self.scope.has_signed(origin) && !stays_held(origin))
            .map(|origin| origin.cites.digest)
            .collect()
    }
}

/// Join tokens, nodes and clusters.
fn members(site: &VerifiedSite, scope: &Scope) -> Vec<Finding> {
    let mut found = Vec::new();
    for (key, token) in
        site.tokens.iter().filter(|(_, token)| token.left > 0 && scope.is_stolen(&token.minted.origin))
    {
        let change = qb_model::sentence::of(&token.minted.action, site);
        let decision = Decision::revert(Action::TokenRevoke { token: *key });
        found.push(Finding::new(format!("token/{}", short_key(key)), &token.minted.origin, change, decision));
    }
    for node in site.nodes.values().filter(|node| scope.is_stolen(&node.authorized)) {
        let decision = match node.authorized.cites.index {
            1 => Decision::Keep("it founded the site"),
            _ => Decision::revert(Action::NodeRevoke { node: node.id, then: RevokeMode::Isolate }),
        };
        let place = node.cluster.as_ref().map(|name| format!(", now in cluster {name}")).unwrap_or_default();
        let change = format!(
            "admit or end the probation of node {} (key {}){place}",
            node.name,
            short_key(&node.id.public_key())
        );
        found.push(Finding::new(format!("node/{}", node.name), &node.authorized, change, decision));
    }
    for (name, cluster) in site.clusters.iter().filter(|(_, cluster)| scope.is_stolen(&cluster.created)) {
        let decision = Decision::Manual(format!("to delete it with its data: qb cluster delete {name}"));
        found.push(Finding::new(
            format!("cluster/{name}"),
            &cluster.created,
            format!("create cluster {name}"),
            decision,
        ));
    }
    found
}
