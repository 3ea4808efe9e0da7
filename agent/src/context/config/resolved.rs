//! The configuration of a running agent: the options with all defaults filled in.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use qb_model::HostName;

use super::{API_PORT, HOLD, KNOCK_PORT, MESH_PORT, Options, RelayTls};

/// How long an unused bundle is kept, in hours.
const BUNDLE_HOURS: u32 = 24;
/// Ten deployments of 26 KiB a day fill a third of it in ten years.
pub const AUDIT_ARCHIVE_MIB: u32 = 4_096;

impl Options {
    /// Fills in all defaults. `address` is the configured address or the one that the agent chose. `runtime`
    /// is the directory that systemd made for this service (`RUNTIME_DIRECTORY`).
    pub fn at(self, address: IpAddr, runtime: Option<&Path>) -> Config {
        let state = self.state_dir();
        let beside = runtime.unwrap_or(&state).join("agent.sock");
        Config {
            address,
            address_is_chosen: self.address != Some(address),
            join_token: self.join_token,
            mesh_port: self.mesh_port.unwrap_or(MESH_PORT),
            knock_port: self.knock_port.unwrap_or(KNOCK_PORT),
            api_port: self.api_port.unwrap_or(API_PORT),
            api_name: self.api_name,
            api_certificate: self.api_certificate,
            api_key: self.api_key,
            socket: self.socket.unwrap_or(beside),
            host_name: self.host_name,
            zone: self.zone.unwrap_or_default(),
            mdns: self.mdns.unwrap_or(true),
            hold: self.hold.unwrap_or_else(|| PathBuf::from(HOLD)),
            exec_socket: self.exec_socket,
            proxy: self.proxy,
            proxy_auth: self.proxy_auth,
            no_proxy: self.no_proxy,
            proxy_ca: self.proxy_ca,
            relay_proxy: self.relay_proxy,
            relay_proxy_auth: self.relay_proxy_auth,
            relay_outer_tls: self.relay_outer_tls.unwrap_or_default(),
            relay_ca: self.relay_ca,
            bundle_mirror: self.bundle_mirror,
            metrics: self.metrics,
            metrics_token: self.metrics_token,
            remote_write: self.remote_write,
            remote_write_token: self.remote_write_token,
            siem: self.siem,
            siem_token: self.siem_token,
            export_ca: self.export_ca,
            audit_archive_mib: self.audit_archive_mib.map_or(AUDIT_ARCHIVE_MIB, u32::from),
            bundle_hours: self.bundle_hours.unwrap_or(BUNDLE_HOURS),
            bundles_ahead: self.bundles_ahead.unwrap_or(true),
            release_downloads: self.release_downloads.unwrap_or(true),
            release_mirror: self.release_mirror,
            release_catalogue: self.release_catalogue,
            state,
        }
    }
}

/// The complete configuration of a running agent.
#[derive(Debug, Clone)]
pub struct Config {
    /// Directory of the agent's state.
    pub state: PathBuf,
    /// File with a join token, if the option is set.
    pub join_token: Option<PathBuf>,
    /// Address that the node listens on.
    pub address: IpAddr,
    /// Whether the agent chose that address, since none is configured.
    pub address_is_chosen: bool,
    /// Port of the mesh.
    pub mesh_port: u16,
    /// Port on which machines that are not members knock.
    pub knock_port: u16,
    /// Port of the API over TLS.
    pub api_port: u16,
    /// The DNS name of the API for browsers.
    pub api_name: Option<String>,
    /// The file with the certificate for that name.
    pub api_certificate: Option<PathBuf>,
    /// The file with its key.
    pub api_key: Option<PathBuf>,
    /// Path of the API's unix socket.
    pub socket: PathBuf,
    /// Name of this node, if it is not the machine's host name.
    pub host_name: Option<HostName>,
    /// Failure domain of the machine; empty if not known.
    pub zone: String,
    /// Whether members may be found by mDNS.
    pub mdns: bool,
    /// While this file exists, no step runs on this machine.
    pub hold: PathBuf,
    /// Socket of a separate executor process; without one the agent carries out orders itself.
    pub exec_socket: Option<PathBuf>,
    /// HTTP proxy for all connections that leave the site.
    pub proxy: Option<String>,
    /// File with its login.
    pub proxy_auth: Option<PathBuf>,
    /// Servers that are reached without it, separated by commas.
    pub no_proxy: Option<String>,
    /// File with the company's certificate authorities.
    pub proxy_ca: Option<PathBuf>,
    /// HTTP proxy for connections to relays alone.
    pub relay_proxy: Option<String>,
    /// File with the proxy's credentials.
    pub relay_proxy_auth: Option<PathBuf>,
    /// Which TLS certificates of relays are accepted.
    pub relay_outer_tls: RelayTls,
    /// File with the issuers of the company's own relay certificate.
    pub relay_ca: Option<PathBuf>,
    /// URL or folder with bundles, besides other nodes.
    pub bundle_mirror: Option<String>,
    /// Where Prometheus is served.
    pub metrics: Option<SocketAddr>,
    /// File with its token.
    pub metrics_token: Option<PathBuf>,
    /// Where figures are sent.
    pub remote_write: Option<String>,
    /// File with its token.
    pub remote_write_token: Option<PathBuf>,
    /// Where alerts and audit records are sent.
    pub siem: Option<String>,
    /// File with its token.
    pub siem_token: Option<PathBuf>,
    /// File with the issuers of their certificates.
    pub export_ca: Option<PathBuf>,
    /// Most MiB of the audit archive.
    pub audit_archive_mib: u32,
    /// Hours for which unused bundles are kept.
    pub bundle_hours: u32,
    /// Whether bundles of Kubernetes are fetched and unpacked before an order needs them.
    pub bundles_ahead: bool,
    /// Whether publishers may have this node download releases.
    pub release_downloads: bool,
    /// Mirror for these downloads.
    pub release_mirror: Option<String>,
    /// Folder with a newer catalogue of releases.
    pub release_catalogue: Option<PathBuf>,
}

impl Config {
    /// Address and port of the mesh.
    pub fn mesh(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.mesh_port)
    }
    /// Address and port on which machines that are not members knock.
    pub fn knock(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.knock_port)
    }
    /// Address and port of the API over TLS.
    pub fn api(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.api_port)
    }
}
