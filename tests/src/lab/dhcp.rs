//! Addresses by DHCP: dnsmasq serves the laboratory's bridge, inside its network namespace, and hosts ask with systemd-networkd.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::faults::BRIDGE;
use super::system::tool;
use super::{EXEC, Host, Lab, MACHINE, Place, net};
use crate::wait::eventually;

const SERVER: &str = "/usr/sbin/dnsmasq";
const CLIENT: &str = r"mkdir -p /etc/systemd/network
    printf '[Match]\nName=eth0\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n' >/etc/systemd/network/10-lab.network
    systemctl enable systemd-networkd";

/// A host with this file boots without an address.
pub(super) fn marker(place: &Place, host: u8) -> PathBuf {
    place.host_dir(host).join("dhcp")
}

/// A DHCP server. It ends when it is dropped; its leases last for a day.
#[derive(Debug)]
pub struct Router(Child);

impl Drop for Router {
    fn drop(&mut self) {
        // It may have ended with its laboratory.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Lab {
    /// Has a running host use DHCP from its next boot or [`Host::renew_lease`] on. [`Host::address`] does not follow. Not for
    /// virtual machines.
    ///
    /// # Errors
    /// The host is off.
    pub fn use_dhcp(&self, host: &Host) -> Result<()> {
        host.shell(CLIENT)?;
        Ok(fs::write(marker(&self.place, host.index()), "")?)
    }

    /// Starts a DHCP server that gives these addresses, all of one /24, to the hosts from 1 on. Drop the previous one first.
    ///
    /// # Errors
    /// dnsmasq is not installed, or does not start.
    pub fn router(&self, leases: &[Ipv4Addr]) -> Result<Router> {
        ensure!(Path::new(SERVER).exists(), "{SERVER} is missing; run `.ci/setup lab`");
        let [a, b, c, _] = leases.first().context("a DHCP server needs an address to give out")?.octets();
        let (namespace, own) = (self.place.net(), format!("{a}.{b}.{c}.{MACHINE}/24"));
        tool("ip", ["-n", &namespace, "address", "replace", &own, "dev", BRIDGE], "")?;
        let log = self.place.dir.join("dnsmasq.log");
        let mut command = self.net_command(Path::new(SERVER))?;
        command.args([
            "--no-daemon",
            "--conf-file=/dev/null",
            "--port=0",
            "--leasefile-ro",
            "--log-facility=-",
        ]);
        command.args(["--dhcp-authoritative", "--bind-interfaces", "--interface", BRIDGE]);
        command.arg(format!("--dhcp-range={a}.{b}.{c}.0,static,255.255.255.0,24h"));
        command.args(leases.iter().zip(1..).map(|(to, host)| format!("--dhcp-host={},{to}", net::mac(host))));
        let router = Router(command.stdin(Stdio::null()).stderr(File::create(&log)?).spawn()?);
        eventually(EXEC, "dnsmasq serves", || {
            let logged = fs::read_to_string(&log)?;
            ensure!(logged.contains("static leases only"), "it logs {logged:?}");
            Ok(())
        })?;
        Ok(router)
    }
}

impl Host {
    /// Drops its address, as at the end of a lease, and asks for one.
    ///
    /// # Errors
    /// The host is off.
    pub fn renew_lease(&self) -> Result<()> {
        self.shell("systemctl stop systemd-networkd; ip -4 address flush dev eth0; systemctl restart systemd-networkd")
            .map(drop)
    }
}
