//! The stage that hands a node back as plain kubeadm. It restarts no pod, no kubelet and no container runtime.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the steps |
//! | `duties.rs` | what somebody must do from now on, for the plan and for the note on each node |
//! | `shared.rs` | what changes in the cluster itself, so that kubeadm keeps the options and new nodes get pod ranges |
//! | `network.sh` | replaces the balancer and the executor's care for the pod network |

mod duties;
pub mod shared;

use qb_model::action::NodeRole;

use super::own_services::OwnService;
use super::{Action, Compiler, host};
use crate::DriverError;
use crate::host_step::{HandBack, HostAction, HostFile, HostPlace};
pub use duties::duties;

/// Where the cluster's directory goes, below `/`. The package's scripts know this path, too.
pub const HOME: &str = "var/lib/kubeadm";
/// The name of the note in `/etc/kubernetes`.
pub const NOTE: &str = "RELEASED.md";
/// The unit that runs `network.sh`.
pub const NETWORK_UNIT: &str = "kubernetes-network.service";
/// That script writes this file, below `/`, when it has read the Nodes and set everything up.
pub const NETWORK_READY: &str = "run/kubernetes-network/ready";

impl Compiler<'_> {
    pub(super) fn hand_back(&self) -> Result<Vec<Action>, DriverError> {
        let step = |title: &str, step| host(title, HostAction::HandBack { step });
        let mut actions = vec![
            step(&format!("copy programs, configuration and backups to /{HOME}"), HandBack::Copy),
            host(
                format!("write /etc/kubernetes/{NOTE} and {NETWORK_UNIT}"),
                HostAction::Files { files: self.hand_back_files()? },
            ),
        ];
        if self.is_control_plane() {
            let members = self.order.members.iter().map(|m| (m.host.clone(), m.slot)).collect();
            actions.extend([
                step("record pod ranges and options where kubeadm reads them", HandBack::Share { members }),
                step("let the controller manager give out pod ranges", HandBack::AllocateRanges),
            ]);
        }
        actions.push(step(&format!("start {NETWORK_UNIT}"), HandBack::StartNetwork));
        let units = OwnService::ALL.map(OwnService::unit);
        let places = units
            .iter()
            .map(|unit| unit.name().parse().map(HostPlace::SystemdUnit))
            .collect::<Result<_, _>>()?;
        actions.extend(units.map(|unit| host(format!("stop {}", unit.name()), HostAction::Stop { unit })));
        actions.extend([
            host("remove the units of these two", HostAction::Remove { places }),
            step(&format!("run the node from /{HOME}"), HandBack::Switch),
        ]);
        Ok(actions)
    }

    fn hand_back_files(&self) -> Result<Vec<HostFile>, DriverError> {
        let settings = &self.order.settings;
        let servers = self.order.members.iter().filter(|m| m.role == NodeRole::ControlPlane);
        let servers = Vec::from_iter(servers.map(|m| m.address.as_str())).join(" ");
        let pods = if self.has_external_network() { String::new() } else { settings.pods.to_string() };
        let variables = format!(
            "# The networks of the cluster. Leave PODS empty if an add-on provides the pod network.\n\
             PODS={pods}\nOVERLAY={}\nSERVICES={}\n\
             # The API servers that are tried until the Nodes have been read.\nFIRST_SERVERS='{servers}'\n",
            settings.overlay(),
            settings.services
        );
        let unit = format!(
            "\
[Unit]
Description=Pod network and way to the API servers of Kubernetes
Before=kubelet.service
After=network.target
StartLimitIntervalSec=0

[Service]
Environment=PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/{HOME}/current/bin
ExecStart=/bin/sh /etc/kubernetes/network/network.sh
RuntimeDirectory=kubernetes-network
Restart=always
RestartSec=1

[Install]
WantedBy=multi-user.target
"
        );
        let file = |place, content| HostFile { place, content, mode: 0o644 };
        let note = duties::note(&self.order.cluster, self.has_external_network());
        Ok(vec![
            file(HostPlace::Kubernetes(NOTE.parse()?), note),
            file(HostPlace::Kubernetes("network/network.sh".parse()?), include_str!("network.sh").to_owned()),
            file(HostPlace::Kubernetes("network/settings".parse()?), variables),
            file(HostPlace::SystemdUnit(NETWORK_UNIT.parse()?), unit),
        ])
    }
}
