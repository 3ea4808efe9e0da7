//! Turns a prepared host into a node. The first node creates the cluster, all others join it.

use qb_model::action::NodeRole;
use qb_model::ids::Version;

use super::{Action, Compiler, DISCOVERY, DNS_PHASE, INIT_LIMIT_S, JOIN_LIMIT_S, Run, SECRET, host};
use crate::host_step::{HostAction, HostFile, HostPlace, HostUnit, KubeadmVerb};
use crate::path::RelPath;
use crate::step::StepAction;
use crate::{Adopted, DriverError};

impl Compiler<'_> {
    pub(super) fn initialize(&self) -> Result<Vec<Action>, DriverError> {
        if !self.is_control_plane() {
            return Err(self.refuse("only a control plane node can create a cluster"));
        }
        if self.order.first != self.order.node {
            return Err(self.refuse("only the first member creates the cluster"));
        }
        // A manifest of the bundle may bring another one.
        let has_none = self.lacks("images/coredns") && !self.holds("manifests/");
        let without_dns =
            if has_none { " without DNS: the bundle has no images/coredns-VERSION.tar" } else { "" };
        let mut skip = Vec::new();
        if !self.has_dns() {
            skip.push(DNS_PHASE.to_owned());
        }
        if self.release.prints_join_command() {
            skip.push("show-join-command".to_owned());
        }
        let mut actions = vec![self.configuration(self.init_file()?)?];
        let adopted = self.observed.adopted.as_ref();
        if let Some(adopted) = adopted {
            actions.push(self.adopt(adopted)?);
        }
        actions.extend([
            host("enable the kubelet", HostAction::Enable { unit: HostUnit::Kubelet }),
            host(
                format!("create the cluster {}{without_dns}", self.order.cluster),
                HostAction::Kubeadm(Run {
                    skip_phases: skip,
                    limit_s: INIT_LIMIT_S,
                    ..self.run(KubeadmVerb::Init)?
                }),
            ),
        ]);
        actions.extend(self.wait_until_ready(None));
        if adopted.is_some() {
            let (name, version) = (self.me.host.clone(), self.order.version.clone());
            actions.extend([
                host("delete the node objects of the lost machines", HostAction::OnlyNode { name, version }),
                host("restart kube-proxy and delete the adopted backup", HostAction::DropAdopted),
            ]);
        }
        if self.release.has_super_admin() {
            actions.push(Self::delete_super_admin()?);
        }
        actions.extend([
            host("apply the bundle's manifests", HostAction::Manifests),
            host("publish the cluster's certificate authority", HostAction::PublishAuthority),
            host("flush all files to the disk", HostAction::Sync),
        ]);
        Ok(actions)
    }

    /// The step that brings back the cluster of a backup. Its version and its networks must be the same: addresses of
    /// Services are in the store, and kubeadm changes versions in upgrades only.
    fn adopt(&self, adopted: &Adopted) -> Result<Action, DriverError> {
        let (order, settings) = (self.order, &self.order.settings);
        let minor = |version: &Version| version.as_str().split('.').take(2).collect::<Vec<_>>().join(".");
        let services = adopted.services.unwrap_or(settings.services);
        let fits = minor(&adopted.version) == minor(&order.version)
            && (adopted.pods, services) == (settings.pods, settings.services);
        if !fits {
            let text = |version: &Version, pods, services| format!("{version} with {pods} and {services}");
            return Err(DriverError::Adopted {
                host: self.me.host.to_string(),
                cluster: order.cluster.clone(),
                have: text(&adopted.version, adopted.pods, services),
                want: text(&order.version, settings.pods, settings.services),
                command: adopted.create_command(&order.cluster),
            });
        }
        let (name, address) = (self.me.host.clone(), self.me.address.clone());
        let action = HostAction::Adopt { snapshot: adopted.snapshot, order: order.generation, name, address };
        Ok(host("restore the cluster's keys and data from the adopted backup", action))
    }

    fn configuration(&self, file: HostFile) -> Result<Action, DriverError> {
        let mut files = vec![file];
        files.extend(self.probe_patches()?);
        if self.patches_store() {
            files.push(self.store_patch()?);
        }
        Ok(host("write kubeadm's configuration", HostAction::Files { files }))
    }

    pub(super) fn delete_super_admin() -> Result<Action, DriverError> {
        let places = vec![HostPlace::Kubernetes("super-admin.conf".parse()?)];
        Ok(host("delete the admin credential that cannot be revoked", HostAction::Remove { places }))
    }

    pub(super) fn join(&self) -> Result<Vec<Action>, DriverError> {
        if self.order.first == self.order.node {
            return Err(self.refuse("the first member creates the cluster, it does not join"));
        }
        let (secret, discovery): (RelPath, RelPath) = (SECRET.parse()?, DISCOVERY.parse()?);
        let verb =
            if self.is_control_plane() { KubeadmVerb::JoinControlPlane } else { KubeadmVerb::JoinWorker };
        let mut actions = vec![
            self.configuration(self.join_file()?)?,
            host("enable the kubelet", HostAction::Enable { unit: HostUnit::Kubelet }),
            ("decrypt the join credentials".to_owned(), StepAction::OpenKubeSecret { into: secret.clone() }),
            host(
                "install the join credentials",
                HostAction::PlaceSecret { secret: secret.clone(), discovery: discovery.clone() },
            ),
            host(
                format!("join {} as {}", self.order.cluster, role_word(self.order.role)),
                HostAction::Kubeadm(Run { limit_s: JOIN_LIMIT_S, ..self.run(verb)? }),
            ),
            host("delete the join credentials", HostAction::DropSecret { paths: vec![secret, discovery] }),
        ];
        actions.extend(self.wait_until_ready(None));
        actions.push(host("flush all files to the disk", HostAction::Sync));
        Ok(actions)
    }
}

fn role_word(role: NodeRole) -> &'static str {
    match role {
        NodeRole::ControlPlane => "a control plane node",
        NodeRole::Worker => "a worker",
    }
}
