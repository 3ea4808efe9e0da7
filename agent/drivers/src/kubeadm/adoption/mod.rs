//! The stages of a cluster that plain kubeadm made. Its units, container runtime and pod network stay its own.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the steps: adopt, manage, upgrade, release |
//! | `found.rs` | what a machine reports |
//! | `judge.rs` | whether machines can be adopted, and why not |
//! | `plan.rs` | what plans say |

pub mod found;
pub mod judge;
pub mod plan;
#[cfg(test)]
mod tests;

use qb_model::action::NodeRole;
use qb_model::assignment::Stage;
use qb_model::ids::HostName;

use super::{Action, Compiler, NAME, host};
use crate::DriverError;
use crate::host_step::{Adoption, Expected, HostAction};
use crate::step::StepAction;

/// Who made the cluster of a host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// qb.
    #[default]
    Qb,
    /// Plain kubeadm.
    Adopted {
        /// Whether its control plane's images come from another registry than those of bundles.
        has_own_registry: bool,
    },
}

fn step(title: &str, step: Adoption) -> Action {
    host(title, HostAction::Adoption { step })
}

impl Compiler<'_> {
    /// Whether the order is for an adopted host.
    pub(super) fn is_adopted(&self) -> bool {
        self.observed.origin != Origin::Qb || matches!(self.order.stage, Stage::Adopt | Stage::Manage)
    }

    pub(super) fn of_adopted(&self) -> Result<Vec<Action>, DriverError> {
        match self.order.stage {
            Stage::Adopt => self.begin_to_watch(),
            Stage::Manage => {
                let last = step("allow upgrades and maintenance of this node", Adoption::Manage);
                Ok([vec![self.check_adoptable()], self.tools()?, vec![last]].concat())
            }
            Stage::Upgrade => self.upgrade_adopted(),
            Stage::HandBack => Ok(vec![
                step("stop watching, and delete the roles and bindings of qb", Adoption::Forget),
                (format!("remove qb's directory of {}", self.order.cluster), StepAction::RemoveTree),
            ]),
            _ => Err(self.refuse("it is a node of an adopted cluster")),
        }
    }

    fn named_members(&self) -> Vec<(HostName, NodeRole)> {
        self.order.members.iter().map(|member| (member.host.clone(), member.role)).collect()
    }

    fn check_adoptable(&self) -> Action {
        let expected = Expected {
            cluster: self.order.cluster.clone(),
            version: self.order.version.clone(),
            name: self.me.host.clone(),
            address: self.me.address.clone(),
            members: self.named_members(),
            is_managed: self.order.stage == Stage::Manage,
        };
        step("check the node of kubeadm on this host", Adoption::Check { expected })
    }

    /// Puts the bundle into qb's own directory. Nothing of the node runs from there.
    fn tools(&self) -> Result<Vec<Action>, DriverError> {
        Ok(vec![
            (
                "create the cluster's directory".to_owned(),
                StepAction::Directories { paths: vec!["bundle".parse()?] },
            ),
            self.unpack()?,
            self.select_tools()?,
        ])
    }

    fn select_tools(&self) -> Result<Action, DriverError> {
        Ok(host(
            format!("use the tools of {NAME} {}", self.order.version),
            HostAction::Select { tree: self.tree()? },
        ))
    }

    fn begin_to_watch(&self) -> Result<Vec<Action>, DriverError> {
        let mut actions = vec![self.check_adoptable()];
        if self.is_control_plane() {
            actions.extend(self.tools()?);
            actions.push(host("publish the cluster's certificate authority", HostAction::PublishAuthority));
        }
        let (address, slot) = (self.me.address.clone(), self.me.slot);
        actions.push(step("begin to watch this node", Adoption::Watch { address, slot }));
        Ok(actions)
    }

    fn upgrade_adopted(&self) -> Result<Vec<Action>, DriverError> {
        let (tree, mut actions) = (self.tree()?, Vec::new());
        if self.is_control_plane() {
            actions.push(self.api_is_ready("check that this node's API server is ready", None));
            let members = Adoption::CheckMembers { members: self.named_members() };
            actions.push(step("check that all control plane nodes are adopted", members));
        }
        let mut run = self.upgrade_run()?;
        // The Corefile is the cluster's own, so kubeadm must stop if it cannot migrate it.
        run.ignore.retain(|error| !error.starts_with("CoreDNS"));
        if self.observed.origin == (Origin::Adopted { has_own_registry: true }) {
            // The bundle's images have other names, so a failed pull must stop kubeadm before it stops a pod.
            run.ignore.retain(|error| error != "ImagePull");
        }
        actions.extend([
            self.unpack()?,
            host("save the node's state for a rollback", HostAction::Keep { tree: tree.clone() }),
            self.images(Some(tree.clone())),
            host(self.upgrade_title(), HostAction::Kubeadm(run)),
            self.select_tools()?,
            step(
                "replace kubelet, kubeadm and kubectl, and restart the kubelet",
                Adoption::Programs { tree },
            ),
        ]);
        actions.extend(self.wait_until_ready(Some(&self.order.version)));
        actions.push(host("flush all files to the disk", HostAction::Sync));
        Ok(actions)
    }
}
