//! Preflight on hosts that could carry Kubernetes: each fault is found, named rightly, and nothing else is said.
//!
//! Three nodes in the pool. The last one has the faults; what is said of a clean site is compared with.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use qb_tests::fleet::{AGENT, Fleet, LATE};
use qb_tests::lab::{Host, Kind};
use serde::Deserialize;

/// Runs of a clean site that must find nothing.
const CLEAN: u32 = 200;
/// How `qb` ends when findings would stop an attach.
const FINDINGS: i32 = 6;

#[derive(Deserialize)]
struct Finding {
    code: String,
    severity: String,
    subject: String,
    text: String,
}

#[derive(Deserialize)]
struct View {
    findings: Vec<Finding>,
    missing: Vec<serde_json::Value>,
}

/// `E CODE subject`.
type Said = BTreeSet<String>;

struct Site {
    fleet: Fleet,
    ill: Host,
    /// What is said of this laboratory whatever one does: its hosts share a machine.
    always: Said,
}

/// A fault as a script, its cure, and what must be said.
struct Fault {
    name: &'static str,
    script: &'static str,
    cure: &'static str,
    said: &'static [&'static str],
}

/// What scripts may use: a command among the mounts that the agent sees.
const AMONG: &str = "agent() { nsenter -t \"$(systemctl show -P MainPID qb-agent)\" -m \"$@\"; }; ";

const FAULTS: &[Fault] = &[
    Fault {
        name: "port-taken",
        script: "mkdir -p /run/systemd/system && cd /run/systemd/system && printf '[Socket]\\nListenStream=6443\\n' >holder.socket && printf '[Service]\\nExecStart=/bin/cat\\n' >holder.service && systemctl daemon-reload && systemctl start holder.socket",
        cure: "systemctl stop holder.socket && rm /run/systemd/system/holder.* && systemctl daemon-reload",
        said: &["E PORT-BUSY h4"],
    },
    Fault {
        name: "drop-one",
        script: "iptables -I INPUT -p tcp --dport 2379 -s 10.77.0.2 -j DROP",
        cure: "iptables -D INPUT -p tcp --dport 2379 -s 10.77.0.2 -j DROP",
        said: &["E NET-ONE-WAY h2 > h4"],
    },
    Fault {
        name: "drop-udp",
        script: "iptables -I INPUT -p udp --dport 8472 -j DROP",
        cure: "iptables -D INPUT -p udp --dport 8472 -j DROP",
        said: &["E NET-ONE-WAY h2 > h4", "E NET-ONE-WAY h3 > h4"],
    },
    Fault {
        name: "drop-both-ways",
        script: "iptables -I INPUT -p tcp --dport 6443 -s 10.77.0.3 -j DROP && iptables -I OUTPUT -p tcp --dport 6443 -d 10.77.0.3 -j DROP",
        cure: "iptables -D INPUT -p tcp --dport 6443 -s 10.77.0.3 -j DROP && iptables -D OUTPUT -p tcp --dport 6443 -d 10.77.0.3 -j DROP",
        said: &["E NET-DROPPED h3 > h4", "E NET-DROPPED h4 > h3"],
    },
    Fault {
        name: "reject",
        script: "iptables -I INPUT -p tcp --dport 10250 -s 10.77.0.3 -j REJECT --reject-with tcp-reset",
        cure: "iptables -D INPUT -p tcp --dport 10250 -s 10.77.0.3 -j REJECT --reject-with tcp-reset",
        said: &["E NET-ONE-WAY h3 > h4"],
    },
    Fault {
        name: "mtu",
        script: "ip link set eth0 mtu 1400",
        cure: "ip link set eth0 mtu 1500",
        said: &["E NET-MTU h2 > h4", "E NET-MTU h3 > h4"],
    },
    Fault {
        name: "address-twice",
        // It has the address and keeps quiet about it, or the other one would be cut off in the middle of the test.
        // For its own it goes on answering.
        script: "sysctl -qw net.ipv4.conf.all.arp_ignore=1 && ip addr add 10.77.0.3/32 dev lo",
        cure: "ip addr del 10.77.0.3/32 dev lo && sysctl -qw net.ipv4.conf.all.arp_ignore=0",
        said: &["E NET-ADDRESS-DUPLICATE h4"],
    },
    Fault {
        name: "swap",
        // The kernel is everybody's: what it says is replaced where the agent reads it.
        script: "printf 'Filename Type Size Used Priority\\n/swap.img file 1048572 0 -2\\n' >/run/swaps && agent mount --bind /run/swaps /proc/swaps",
        cure: "agent umount /proc/swaps",
        said: &["W HOST-SWAP h4"],
    },
    Fault {
        name: "full-disk",
        script: "mount -t tmpfs -o size=64m tmpfs /var/lib/kubelet",
        cure: "umount /var/lib/kubelet",
        said: &["E HOST-DISK h4"],
    },
    Fault {
        name: "no-controller",
        script: "sed 's/^\\(pids.*\\)1$/\\10/' /proc/cgroups >/run/cgroups && agent mount --bind /run/cgroups /proc/cgroups",
        cure: "agent umount /proc/cgroups",
        said: &["E HOST-CGROUP-CONTROLLER h4"],
    },
    Fault {
        name: "no-module",
        script: "mount -t tmpfs tmpfs /proc/sys/net/bridge",
        cure: "umount /proc/sys/net/bridge",
        said: &["E HOST-KERNEL-MODULE h4"],
    },
    Fault {
        name: "resolver",
        script: "echo nameserver 10.77.0.99 >/etc/resolv.conf",
        cure: ": >/etc/resolv.conf",
        said: &["W HOST-RESOLVER h4"],
    },
    Fault {
        name: "leftovers",
        script: "mkdir -p /etc/kubernetes/manifests && touch /etc/kubernetes/manifests/old.yaml",
        cure: "rm /etc/kubernetes/manifests/old.yaml",
        said: &["E HOST-LEFTOVERS h4"],
    },
    // Flannel's file sorts after qb's own, so no runtime reads it.
    Fault {
        name: "flannel",
        script: "mkdir -p /etc/cni/net.d && echo {} >/etc/cni/net.d/10-flannel.conflist",
        cure: "rm -r /etc/cni",
        said: &[],
    },
    Fault {
        name: "multus",
        script: "mkdir -p /etc/cni/net.d && echo {} >/etc/cni/net.d/00-multus.conf",
        cure: "rm -r /etc/cni",
        said: &["E HOST-POD-NETWORK h4"],
    },
    Fault {
        name: "old-bridge",
        script: "ip link add cni0 type bridge",
        cure: "ip link delete cni0",
        said: &["E HOST-POD-NETWORK h4"],
    },
    Fault {
        name: "old-plugins",
        script: "mkdir -p /opt/cni/bin && cp /bin/true /opt/cni/bin/bridge",
        cure: "rm -r /opt/cni",
        said: &["E HOST-POD-NETWORK h4"],
    },
    Fault {
        name: "noexec",
        script: "agent mount --bind -o noexec /var/lib/qb/exec /var/lib/qb/exec",
        cure: "agent umount /var/lib/qb/exec",
        said: &["E HOST-NOEXEC h4"],
    },
];

impl Site {
    fn run(&self, script: &str) -> Result<()> {
        self.ill.shell(&format!("{AMONG}{script}")).map(drop)
    }

    fn look(&self) -> Result<(Said, View)> {
        let ran = self.fleet.near(2, &["preflight", "--driver", "kubeadm", "-o", "json"])?;
        ensure!(ran.code == 0 || ran.code == FINDINGS, "{ran:?}");
        let view: View = serde_json::from_value(ran.json()?)?;
        let word = |severity: &str| if severity == "error" { 'E' } else { 'W' };
        let line = |f: &Finding| format!("{} {} {}", word(&f.severity), f.code, f.subject);
        Ok((view.findings.iter().map(line).collect(), view))
    }

    /// Runs it, and compares what is said beyond what always is.
    fn says(&self, wanted: &Said) -> Result<()> {
        let (said, view) = self.look()?;
        let said: Said = said.difference(&self.always).cloned().collect();
        if said == *wanted {
            return Ok(());
        }
        let texts: Vec<&str> = view.findings.iter().map(|finding| finding.text.as_str()).collect();
        bail!("it says {said:?}, wanted {wanted:?}: {texts:?}, missing {:?}", view.missing)
    }
}

fn wanted(said: &[&str]) -> Said {
    said.iter().map(|line| (*line).to_owned()).collect()
}

#[test]
fn each_fault_is_named_and_nothing_beside() -> Result<()> {
    let fleet = Fleet::create("t-preflight", "lyon")?;
    fleet.create_site()?;
    let nodes = fleet.machines([2, 3, 4], &Kind::kubernetes().with(["conntrack", "libfaketime"]))?;
    fleet.install_by_line(&nodes)?;
    fleet.await_knocks(&[2, 3, 4])?;
    fleet.authorize(&nodes)?;
    let ill = nodes.last().context("three were booted")?.clone();
    let mut site = Site { fleet, ill, always: Said::new() };
    let (always, view) = site.look()?;
    let errors: Vec<&String> = always.iter().filter(|line| line.starts_with('E')).collect();
    ensure!(
        errors.is_empty() && view.missing.is_empty(),
        "a clean site has {always:?}, missing {:?}",
        view.missing
    );
    site.always = always;
    for fault in FAULTS {
        let began = Instant::now();
        site.run(fault.script)?;
        let said = site.says(&wanted(fault.said));
        site.run(fault.cure)?;
        // Who could not speak with one another finds back first: the next fault is to be alone.
        let cured = || site.ill.eventually(LATE, "nothing is said any more", |_| site.says(&Said::new()));
        let said = said.and_then(|()| cured());
        eprintln!("{:>16} {:6.1} s", fault.name, began.elapsed().as_secs_f32());
        if let Err(e) = said {
            bail!("{}\n{}: {e:#}", site.fleet.journals(), fault.name);
        }
    }
    identity(&site)?;
    together(&site)?;
    clock(&site)?;
    let began = Instant::now();
    for _ in 0..CLEAN {
        site.says(&Said::new())?;
    }
    eprintln!("{:>16} {:6.1} s", "clean", began.elapsed().as_secs_f32());
    Ok(())
}

/// A copied machine id.
fn identity(site: &Site) -> Result<()> {
    let other = site.fleet.lab.host(3).read_file("/etc/machine-id")?;
    let own = site.ill.read_file("/etc/machine-id")?;
    site.ill.write_file("/etc/machine-id", &other, 0o444)?;
    let said = site.says(&wanted(&["W HOST-ID-DUPLICATE h3, h4"]));
    site.ill.write_file("/etc/machine-id", &own, 0o444)?;
    said
}

/// Several faults at once are each named.
fn together(site: &Site) -> Result<()> {
    let some = |name: &&Fault| ["port-taken", "mtu", "swap", "resolver", "full-disk"].contains(&name.name);
    let faults: Vec<&Fault> = FAULTS.iter().filter(some).collect();
    for fault in &faults {
        site.run(fault.script)?;
    }
    let all: Said = faults.iter().flat_map(|fault| wanted(fault.said)).collect();
    let said = site.says(&all);
    for fault in faults.iter().rev() {
        site.run(fault.cure)?;
    }
    said
}

/// A clock that is two minutes ahead.
fn clock(site: &Site) -> Result<()> {
    let ahead = site.ill.shell("date -u -d '+2 minutes' '+%Y-%m-%d %H:%M:%S'")?.stdout;
    site.ill.fake_clock(AGENT, Some(ahead.trim()))?;
    site.ill.ok(&["systemctl", "restart", AGENT])?;
    site.fleet.await_state(&site.ill, "pool")?;
    let said = site.ill.eventually(LATE, "its clock is told", |_| site.says(&wanted(&["E NET-CLOCK h4"])));
    site.ill.fake_clock(AGENT, None)?;
    site.ill.ok(&["systemctl", "restart", AGENT])?;
    site.fleet.await_state(&site.ill, "pool")?;
    site.ill.eventually(Duration::from_secs(60), "nothing is said any more", |_| site.says(&Said::new()))?;
    said
}
