//! One round of a change of address. It waits for nothing: the executor runs the next one with the addresses that hold then.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_drivers::host_step::HostUnit;
use qb_drivers::options::endpoints::NameChange;

use super::record::{Record, Step};
use super::{Waiting, etcd, files, pods, redirects};
use crate::config::options::endpoints;
use crate::config::options::stored::read;
use crate::host::Host;
use crate::kubernetes::containers;
use crate::kubernetes::kubeadm::{PARTS, is_control_plane};
use crate::kubernetes::static_pods::restart_kubelet;
use crate::network::address::state::Addresses;
use crate::service::progress::StepError;

/// Takes the steps that are possible now. Returns none once nothing is left to do.
///
/// # Errors
/// A step failed. The next round repeats it.
pub(crate) async fn round(host: &Host, addresses: &Addresses) -> Result<Option<Waiting>, StepError> {
    // The node has not begun to join, or is leaving.
    if host.units.status(HostUnit::Kubelet.name()).await?.enabled != "enabled" {
        return Ok(None);
    }
    let (own, manifest) = (addresses.own, read(&host.root, files::ETCD_MANIFEST)?);
    let member = manifest.as_ref().and_then(|text| files::member_name(text));
    let (old, stored) = (files::old_addresses(&host.root, &host.dir, own), Record::read(&host.dir)?);
    if old.is_empty() && stored.is_none() {
        let Some(name) = member else { return Ok(None) };
        match etcd::has_moved_members(host, name, addresses).await? {
            Some(true) => {}
            Some(false) => return Ok(None),
            None => return Ok(Some(Waiting::Unreported)),
        }
    }
    let mut record = stored.unwrap_or_default();
    if !old.is_empty() {
        record.addresses.extend(old.into_iter().chain([own]));
        (record.step, record.settled_rounds) = (Step::Files, 0);
    }
    record.store(&host.dir)?;
    let waiting = advance(host, member, addresses, &mut record).await;
    record.store(&host.dir)?;
    if matches!(waiting, Ok(None)) {
        redirects::clear(host).await?;
        files::finish(host, &record.addresses, own)?;
        Record::delete(&host.dir)?;
        eprintln!("the change of address is complete on this node, which has {own}");
    }
    waiting
}

/// `member` is the name of this node's etcd member; none on a worker.
async fn advance(
    host: &Host,
    member: Option<&str>,
    addresses: &Addresses,
    record: &mut Record,
) -> Result<Option<Waiting>, StepError> {
    let own = addresses.own;
    if record.step == Step::Files {
        restart_at(host, &record.addresses, own).await?;
        record.step = Step::Pods;
        record.store(&host.dir)?;
    }
    let waiting = match member {
        Some(name) => etcd::step(host, name, addresses, record).await?,
        None => None,
    };
    // A member that stays off must not hold up the pods.
    let serves = matches!(waiting, None | Some(Waiting::Unreported | Waiting::AddressTaken(_)));
    if record.step == Step::Pods && serves {
        let due = match pods::due(own).await {
            Ok(Some(due)) => due,
            Ok(None) => return Ok(Some(Waiting::Node(own))),
            Err(error) => return Ok(Some(Waiting::Api(error.to_string()))),
        };
        if is_control_plane(&host.root, &host.dir) {
            // Nodes that join would get the old address into their certificates. kubeadm adds each one's own by itself.
            let change = NameChange { wanted: BTreeSet::new(), ..files::only(own, &record.addresses) };
            endpoints::configure(host, &change).await?;
        }
        for pod in &due {
            pods::restart(host, pod).await?;
        }
        record.step = Step::Done;
    }
    Ok(waiting)
}

/// Changes the files, and restarts the kubelet and the control plane with them.
///
/// The old containers are killed, because a kubelet that has reached no API server ends no pod. etcd loses no acknowledged write by
/// that. The kubelet is stopped meanwhile, or it would start them again.
async fn restart_at(host: &Host, addresses: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) -> Result<(), StepError> {
    eprintln!("configuring Kubernetes on this node for its new address {own}");
    files::update(host, addresses, own)?;
    redirects::clear(host).await?;
    host.units.stop(HostUnit::Kubelet.name()).await?;
    let prepared = async {
        for part in PARTS {
            containers::signal(host, "SIGKILL", &containers::running(host, part).await?).await?;
        }
        host.units.reload().await
    }
    .await;
    restart_kubelet(host).await.and(prepared)
}
