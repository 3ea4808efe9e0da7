//! What is read of policies, pods and namespaces, in a reduced form, since all pods are cached. Pure.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use qb_drivers::kube::Selector;
use serde::{Deserialize, Serialize};

use crate::kubernetes::client::{null_as_default, parts};

pub(super) type Labels = BTreeMap<String, String>;
pub(super) type Pod = Object<PodSpec>;
pub(super) type Policy = Object<PolicySpec>;
pub(super) type Namespace = Object<NamespaceSpec>;

parts! {
    Metadata { name: String, namespace: String, labels: Labels, resource_version: String, }
    Status { phase: String, #[serde(rename = "podIP")] address: String, }
    NamespaceSpec {}
    // The pod in a bookmark of a watch has null for its containers.
    PodSpec {
        host_network: bool, init_containers: Vec<Container>,
        #[serde(deserialize_with = "null_as_default")] containers: Vec<Container>,
    }
    Container { ports: Vec<ContainerPort>, }
    ContainerPort { name: String, protocol: Protocol, container_port: u16, }
    PolicySpec { pod_selector: Selector, policy_types: Vec<String>, ingress: Vec<Rule>, egress: Vec<Rule>, }
    Rule { #[serde(alias = "from", alias = "to")] peers: Vec<Peer>, ports: Vec<Port>, }
    Peer { pod_selector: Option<Selector>, namespace_selector: Option<Selector>, ip_block: Option<Block>, }
    Block { cidr: String, except: Vec<String>, }
    Port { protocol: Protocol, port: Option<NumberOrName>, end_port: Option<u16>, }
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(super) struct Object<S> {
    pub(super) metadata: Metadata,
    pub(super) spec: S,
    status: Status,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(untagged)]
pub(super) enum NumberOrName {
    Number(u16),
    Name(String),
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl<S> Object<S> {
    pub(super) fn key(&self) -> (String, String) {
        (self.metadata.namespace.clone(), self.metadata.name.clone())
    }
}

impl Pod {
    /// Its address in the pod network. A pod that has ended still names the one that it has given back.
    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        let has_none =
            self.spec.host_network || ["Succeeded", "Failed"].contains(&self.status.phase.as_str());
        self.status.address.parse().ok().filter(|_| !has_none)
    }

    /// The number of its port with this name.
    pub(super) fn port(&self, name: &str, protocol: Protocol) -> Option<u16> {
        let mut all = self
            .spec
            .containers
            .iter()
            .chain(&self.spec.init_containers)
            .flat_map(|container| &container.ports);
        all.find(|port| port.name == name && port.protocol == protocol).map(|port| port.container_port)
    }
}
