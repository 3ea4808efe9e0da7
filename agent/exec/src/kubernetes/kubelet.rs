//! The kubelet of the selected bundle tree: its version, and the configuration that kubeadm wrote for it.

use qb_drivers::kubeadm::shutdown;
use qb_model::ids::Version;

use super::api::minor;
use crate::config::options::stored::{read, write};
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::service::progress::StepError;

/// The first minor version whose kubelet does not start with `cgroupDriver` in its configuration.
const REFUSES_CGROUP_DRIVER: u32 = 38;
/// Its configuration.
pub(crate) const CONFIG: &str = "var/lib/kubelet/config.yaml";
const CONFIG_BYTES: u64 = 256 * 1024;
/// The kubelet's certificate and key.
pub(crate) const CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";

/// This node's name in Kubernetes, from the kubelet's certificate.
///
/// # Errors
/// That file cannot be read, or names no node.
pub(crate) async fn node_name() -> Result<String, StepError> {
    let name = |pem: &[u8]| {
        let mut blocks = x509_parser::pem::Pem::iter_from_buffer(pem).flatten();
        let block = blocks.find(|block| block.label == "CERTIFICATE")?;
        let certificate = block.parse_x509().ok()?;
        let name = certificate.subject().iter_common_name().next()?.as_str().ok()?;
        name.strip_prefix("system:node:").map(str::to_owned)
    };
    let pem = tokio::fs::read(CERTIFICATE).await.map_err(|e| StepError::disk(CERTIFICATE, &e))?;
    name(&zeroize::Zeroizing::new(pem)).ok_or_else(|| StepError::damaged(CERTIFICATE))
}

/// The version of the selected tree's kubelet.
pub(crate) async fn version(host: &Host) -> Result<Version, StepError> {
    version_in(host, None).await
}

/// The version of the kubelet in a tree; none means the selected one.
pub(super) async fn version_in(
    host: &Host,
    tree: Option<&qb_drivers::RelPath>,
) -> Result<Version, StepError> {
    let output = host.programs.run(Call::tree("kubelet", ["--version"]).of_tree(tree)).await?;
    let printed =
        output.success("kubelet --version", "build the bundle again for this host's architecture")?;
    let printed = String::from_utf8_lossy(&printed);
    parse(&printed).ok_or_else(|| StepError::damaged(format!("the kubelet's version {printed:?}")))
}

/// `Kubernetes v1.20.2`.
fn parse(printed: &str) -> Option<Version> {
    printed.trim().strip_prefix("Kubernetes v")?.parse().ok()
}

/// Has the kubelet end its pods in order when this host shuts down, if its cluster was made without that setting, and
/// returns whether something changed. kubeadm takes the configuration from the cluster at each upgrade, and so undoes
/// it. It applies when the kubelet starts.
pub(crate) async fn set_grace(host: &Host) -> Result<bool, StepError> {
    let at = rel_path(CONFIG)?;
    let disk = |e: std::io::Error| StepError::disk(format!("/{CONFIG}"), &e);
    let Some(bytes) = host.root.read(&at, CONFIG_BYTES).map_err(disk)?.filter(|bytes| !bytes.is_empty())
    else {
        // kubeadm has not written it yet.
        return Ok(false);
    };
    let Ok(text) = String::from_utf8(bytes) else { return Err(StepError::damaged(format!("/{CONFIG}"))) };
    let Some(text) = shutdown::with_grace(&text, &version(host).await?) else { return Ok(false) };
    let mode = host.root.mode(&at).map_err(disk)?.unwrap_or(0o644);
    host.root.write(&at, text.as_bytes(), mode).map_err(disk)?;
    Ok(true)
}

/// After an upgrade to `version`: removes the field `cgroupDriver` if that kubelet refuses it. It asks the runtime instead.
/// The field can come from the cluster's configuration, or be kept like a manual edit.
pub(super) fn drop_cgroup_driver(host: &Host, version: &Version) -> Result<(), StepError> {
    let text = read(&host.root, CONFIG)?.and_then(|text| without_cgroup_driver(&text, version));
    text.map_or(Ok(()), |text| write(&host.root, CONFIG, &text))
}

/// After the cluster's upgrade to `version`: removes that field from the configuration that joining nodes get, too.
pub(super) async fn drop_shared_cgroup_driver(host: &Host, version: &Version) -> Result<(), StepError> {
    if minor(version) < REFUSES_CGROUP_DRIVER {
        return Ok(());
    }
    let change = |text: &str| Ok(without_cgroup_driver(text, version).unwrap_or_else(|| text.to_owned()));
    super::config_maps::edit(host, "kubelet-config", "kubelet", change).await
}

/// None if the configuration needs no change. The field stays where somebody has turned on the feature gate for it.
fn without_cgroup_driver(config: &str, version: &Version) -> Option<String> {
    let is_field = |line: &&str| line.starts_with("cgroupDriver:");
    let is_refused =
        minor(version) >= REFUSES_CGROUP_DRIVER && !config.contains("LegacyCgroupDriverFallback: true");
    (is_refused && config.lines().any(|line| is_field(&line)))
        .then(|| config.split_inclusive('\n').filter(|line| !is_field(line)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_kubelets() {
        let of = |printed: &str| parse(printed).map(|version| version.to_string());
        assert_eq!(of("Kubernetes v1.20.2\n").as_deref(), Some("1.20.2"));
        assert_eq!(of("Kubernetes v1.36.2-rc.1").as_deref(), Some("1.36.2-rc.1"));
        assert_eq!(of("kubelet 1.20"), None);
    }

    #[test]
    fn a_kubelet_that_refuses_the_cgroup_driver_does_not_get_it() {
        let (with, without) = ("a: 1\ncgroupDriver: systemd\nb: 2\n", "a: 1\nb: 2\n");
        for (config, version, expected) in [
            (with, "1.37.3", None),
            (with, "1.38.0", Some(without)),
            (without, "1.38.0", None),
            ("cgroupDriver: systemd\nfeatureGates:\n  LegacyCgroupDriverFallback: true\n", "1.38.0", None),
        ] {
            let changed = without_cgroup_driver(config, &version.parse().unwrap());
            assert_eq!(changed.as_deref(), expected, "{version}: {config}");
        }
    }
}
