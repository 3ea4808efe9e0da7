//! An order for many sites: from its steps to an entry of the fleet's log.

use std::collections::BTreeMap;

use qb_model::SiteId;
use qb_model::fleet::entry::Body;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::summary::SiteInput;
use qb_model::limits::DAY_MS;

use super::select::labels;
use super::{Appended, FleetSession, refused};
use crate::error::Error;
use crate::text::now;

/// For how long sites that were offline still carry out an order, in milliseconds.
pub const ORDER_LIFE_MS: u64 = 180 * DAY_MS;

/// An order that was checked against the sites' reports, and is not signed yet. The caller may add a series or a rollout.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewOrder {
    /// What all its sites share.
    pub order: Order,
    /// The steps and waves of single sites.
    pub parts: BTreeMap<SiteId, Part>,
    /// The sites that it is meant for, by name.
    pub sites: Vec<SiteInput>,
}

impl NewOrder {
    /// The body of its entry, and the parts that this names.
    ///
    /// # Errors
    /// The parts exceed a limit of the format.
    pub fn entry(&self) -> Result<(Body, Option<Parts>), Error> {
        let parts = (!self.parts.is_empty()).then(|| Parts::new(&self.parts)).transpose().map_err(refused)?;
        let order = Order { parts: parts.as_ref().map(Parts::root), ..self.order.clone() };
        Ok((Body::Order(Box::new(order)), parts))
    }
}

impl FleetSession {
    /// Builds the order in which each site runs its own `parts`, and then `steps`. If there are parts, only their sites are
    /// meant. For `confirmed`, see [`Self::check_not_behind`].
    ///
    /// # Errors
    /// No site is selected, a site would not let this key sign its steps, or the relay lacks entries or cannot be reached.
    pub async fn prepare_order(
        &self,
        selector: Selector,
        steps: Vec<Step>,
        parts: BTreeMap<SiteId, Vec<Step>>,
        confirmed: Option<&str>,
    ) -> Result<NewOrder, Error> {
        let order = Order::new(selector, now().plus(ORDER_LIFE_MS), steps);
        let part = |(site, steps): (SiteId, Vec<Step>)| (site, Part { steps, wave: None });
        let parts: BTreeMap<SiteId, Part> = parts.into_iter().map(part).collect();
        let all = self.reports().await?;
        self.check_not_behind(&all, confirmed).await?;
        let mut sites = if parts.is_empty() { self.select(all, &order.selector)? } else { all };
        sites.retain(|site| parts.is_empty() || parts.contains_key(&site.id));
        for (site, part) in sites.iter().filter_map(|site| Some((site, parts.get(&site.id)?))) {
            let located =
                |error: Error| Error { text: format!("Site {}: {}", site.name, error.text), ..error };
            self.check_steps(&part.steps, &labels(&self.log, site)).map_err(located)?;
        }
        Ok(NewOrder { order, parts, sites })
    }

    /// Signs an order and appends it to the log.
    ///
    /// # Errors
    /// See [`Self::append`].
    pub async fn append_order(&mut self, order: &NewOrder) -> Result<Appended, Error> {
        let (body, parts) = order.entry()?;
        self.append_with_parts(&body, parts.as_ref()).await
    }
}
