//! The services that keep a node working without agent and executor: their units and their programs.

use super::BALANCER;
use crate::DriverError;
use crate::host_step::{HostFile, HostPlace, HostUnit};

pub use crate::host_step::OwnService;

/// The directory of their programs, below `/`.
pub const PROGRAMS: &str = "var/lib/qb/exec/services";
/// The socket on which the agent sends the list of API servers to the balancer.
pub const BALANCER_SOCKET: &str = "/run/qb/balancer/control.sock";

/// The balancer has no privilege, and shares the agent's user so that both can listen on its port.
const BALANCER_SETTINGS: &str = "\
WatchdogSec=20s
User=qb
Group=qb
StateDirectory=qb/balancer
StateDirectoryMode=0700
RuntimeDirectory=qb/balancer
LimitNOFILE=4096
MemoryMax=256M
OOMScoreAdjust=-999
CapabilityBoundingSet=
ProtectKernelModules=yes
ProtectKernelTunables=yes
";

/// Root owns the kubelet's certificate and the cluster's files. `/run` has the lock of iptables.
const NETWORK_SETTINGS: &str = "\
RuntimeDirectory=qb/network
MemoryMax=1G
OOMScoreAdjust=-500
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
ReadWritePaths=/run /var/lib/qb/exec/clusters -/etc/cni
";

/// It kills pods, blocks them in `/var/log/pods`, reads the balancer's list, and may switch the machine off. A busy machine
/// must not starve it.
const FENCE_SETTINGS: &str = "\
RuntimeDirectory=qb/fence
RuntimeDirectoryPreserve=yes
Nice=-10
CPUWeight=10000
OOMScoreAdjust=-999
CapabilityBoundingSet=CAP_KILL CAP_DAC_OVERRIDE CAP_SYS_BOOT
SystemCallFilter=reboot
ReadWritePaths=/var/log -/var/log/pods /var/lib/qb/exec/clusters
";

impl OwnService {
    /// Those that every node has.
    pub const ALL: [Self; 2] = [Self::Balancer, Self::Network];

    /// Its unit.
    pub fn unit(self) -> HostUnit {
        match self {
            Self::Balancer => HostUnit::Balancer,
            Self::Network => HostUnit::Network,
            Self::Fence => HostUnit::Fence,
        }
    }

    /// The program that it runs a copy of.
    pub fn original(self) -> &'static str {
        match self {
            Self::Balancer => "qb-agent",
            Self::Network | Self::Fence => "qb-exec",
        }
    }

    /// The copy, below `/`. It is named as the service, which keeps it out of `pkill qb-agent`.
    pub fn program(self) -> String {
        format!("{PROGRAMS}/{}", self.unit().name().trim_end_matches(".service"))
    }

    /// The file of its unit.
    ///
    /// # Errors
    /// None with the units' present names.
    pub fn unit_file(self) -> Result<HostFile, DriverError> {
        let (description, arguments, settings) = match self {
            Self::Balancer => (
                "Balancer of Kubernetes API servers",
                format!(
                    "balancer --listen {BALANCER} --socket {BALANCER_SOCKET} --list /var/lib/qb/balancer/servers.json"
                ),
                BALANCER_SETTINGS,
            ),
            Self::Network => ("Standby for the pod network", "network".to_owned(), NETWORK_SETTINGS),
            Self::Fence => ("Fencing of pods", "fence".to_owned(), FENCE_SETTINGS),
        };
        // Fencing needs the API and D-Bus when it stops, and the watchdog's device.
        let (after, private_devices) =
            if self == Self::Fence { (" qb-balancer.service dbus.service", "no") } else { ("", "yes") };
        let program = self.program();
        let content = format!(
            "\
[Unit]
Description={description} (qb)
# Stopped after the kubelet, which ends its pods at a shutdown.
Before=kubelet.service
After=network.target{after}
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=/{program} {arguments}
Restart=always
RestartSec=1
TimeoutStartSec=5min
{settings}RuntimeDirectoryMode=0700
UMask=0077
LimitCORE=0
NoNewPrivileges=yes
ProtectSystem=strict
ProtectHome=yes
PrivateDevices={private_devices}
ProtectControlGroups=yes
LockPersonality=yes
MemoryDenyWriteExecute=yes
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"
        );
        Ok(HostFile { place: HostPlace::SystemdUnit(self.unit().name().parse()?), content, mode: 0o644 })
    }
}
