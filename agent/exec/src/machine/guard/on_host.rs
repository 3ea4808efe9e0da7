//! Compares what qb set on this host with what is there, sets it again, and records what had to be repaired.

use qb_drivers::host_step::{HostUnit, Sysctl};
use qb_drivers::kubeadm::kernel_settings;
use qb_drivers::kubeadm::upkeep::is_turn;
use qb_model::preflight::survey::MODULES;

use super::record::{self, Repair};
use super::{admin_credential, culprit, kubelet_certificate};
use crate::host::Host;
use crate::host::clock;
use crate::kubernetes::{images, kernel_settings as kernel, kubelet, own_services};
use crate::network;
use crate::service::progress::StepError;

/// Repairs the host. With `compare_images`, images that the runtime lost are imported again.
pub(crate) async fn repair(host: &Host, compare_images: bool) -> Result<(), StepError> {
    let mut repairs = Vec::new();
    let mut add = |what: String, by: String| repairs.push(Repair { at: clock::now(), what, by });
    let root = host.root.path();
    // First, since some settings exist only with their module. A boot can fail to load them.
    for module in MODULES.map(str::to_owned) {
        let modules = std::slice::from_ref(&module);
        if !kernel::check(host, modules, &[])? {
            kernel::apply(host, modules, &[]).await?;
            add(format!("kernel module {module}"), String::new());
        }
    }
    for (key, value) in kernel_settings() {
        let setting = Sysctl { key: key.to_owned(), value: value.to_owned() };
        if !kernel::check(host, &[], std::slice::from_ref(&setting))? {
            kernel::apply(host, &[], &[setting]).await?;
            let by = culprit::of_setting(root, key, value).unwrap_or_default();
            add(format!("kernel setting {key}"), by);
        }
    }
    for what in crate::network::policies::on_host::restore_with_network(host).await? {
        let by =
            if what == network::on_host::RULES { culprit::of_firewall(host).await } else { String::new() };
        add(what.to_owned(), by);
    }
    // Its failure is returned last, so that it does not hold up the repairs below.
    let installed = own_services::install_missing(host).await;
    let installed = installed.and(crate::nodes::fencing::on_host::follow_option(host).await);
    if kubelet_certificate::renew_ended(host).await? {
        add("certificate of the kubelet".to_owned(), String::new());
    }
    if admin_credential::limit(host).await? {
        eprintln!("admin.conf is no longer in the group system:masters");
    }
    // A restart of the kubelet ends no pod. Still the nodes of a cluster take turns.
    let is_turn = network::on_host::own_slot(host)?.is_some_and(|slot| is_turn(slot, clock::now()));
    if is_turn && kubelet::set_grace(host).await? {
        eprintln!("restarting the kubelet to enable graceful node shutdown");
        host.units.restart(HostUnit::Kubelet.name()).await?;
    }
    if crate::nodes::on_host::restart_kubelet_for_new_node(host).await? {
        eprintln!("the kubelet was restarted, since its Node had been deleted and was created again");
    }
    if compare_images && images::import_lost(host).await? {
        add("images".to_owned(), "a full disk".to_owned());
    }
    if repairs.is_empty() {
        return installed;
    }
    for Repair { what, by, .. } in &repairs {
        let by = if by.is_empty() { String::new() } else { format!(", probably by {by}") };
        // The journal has it: a helper's output goes there.
        eprintln!("{what} had been changed{by}, and was set again");
    }
    let mut all = record::read(&host.dir)?;
    all.add(repairs);
    record::write(&host.dir, &all).and(installed)
}

/// Measures what only root can read.
pub(crate) fn measure(host: &Host) -> Vec<qb_model::board::Measure> {
    super::logs::kernel_faults(host)
        .into_iter()
        .chain(kubelet_certificate::measure(&host.root))
        .chain(crate::kubernetes::stray_manifests::measure(&host.root))
        .chain(crate::config::options::on_host::measure(host))
        .chain(crate::nodes::fencing::on_host::measure(host.root.path(), &host.dir))
        .collect()
}
