//! This node's address in files and certificates. Only the settings into which kubeadm or qb write it are changed, and only if they
//! have a former address of the node. So manual edits and options stay.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use qb_drivers::options::endpoints::NameChange;
use zeroize::Zeroizing;

use crate::config::options::stored::read;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::authority::Authority;
use crate::kubernetes::kubeadm::{MANIFESTS, PARTS};
use crate::kubernetes::pod_identity::KUBELET_UNIT;
use crate::lifecycle::rollback;
use crate::security::certificates::{on_host as renewal, serving};
use crate::service::progress::StepError;

pub(super) const ETCD_MANIFEST: &str = "etc/kubernetes/manifests/etcd.yaml";
const API_SERVER_MANIFEST: &str = "etc/kubernetes/manifests/kube-apiserver.yaml";
const PEER_CERTIFICATE: &str = "etc/kubernetes/pki/etcd/peer.crt";
const SERVER_CERTIFICATES: [&str; 2] = [serving::FILE, "etc/kubernetes/pki/etcd/server.crt"];
/// kubeadm's configuration, in the cluster's directory.
const KUBEADM_CONFIG: &str = "config/kubeadm.yaml";
/// The files with the address, besides that one, the manifests and the kubelet's unit.
const FILES: [&str; 5] = [
    "etc/kubernetes/admin.conf",
    "etc/kubernetes/controller-manager.conf",
    "etc/kubernetes/kubelet.conf",
    "etc/kubernetes/scheduler.conf",
    "var/lib/kubelet/kubeadm-flags.env",
];
const NODE_IP: &str = "node-ip";
const NAME_SERVER: &str = "echo nameserver";
/// kubeadm's annotations in the two manifests. They have the node's address, whatever the flags say.
const ETCD_ANNOTATION: &str = "etcd.advertise-client-urls";
const API_SERVER_ANNOTATION: &str = "advertise-address.endpoint";
/// A line with one of these has this node's address, and no other node's.
const SETTINGS: [&str; 10] = [
    NODE_IP,
    NAME_SERVER,
    "advertise-client-urls",
    "advertise-address",
    "advertiseAddress:",
    "--bind-address=",
    "--initial-advertise-peer-urls=",
    "--listen-",
    " host: ",
    " server: https://",
];

fn is_separator(c: char) -> bool {
    !c.is_ascii_digit() && c != '.'
}

/// The first address that a file gives a setting. Only lines that [`with_address`] changes count: an address that stayed would restart
/// the control plane in each round.
fn address_of(text: &str, setting: &str) -> Option<Ipv4Addr> {
    std::iter::once("").chain(text.lines()).zip(text.lines()).find_map(|(previous, line)| {
        let is_value = setting == NODE_IP && previous.trim_end().ends_with(NODE_IP);
        let value = if is_value { line } else { line.split_once(setting)?.1 };
        value.split(is_separator).find_map(|word| word.parse().ok())
    })
}

/// The addresses other than `own` for which this node is configured. They are read where nobody sets another by hand, and in each file
/// that an upgrade or a change of options can put back. A file that cannot be read is no sign of a change.
pub(super) fn old_addresses(root: &Dir, dir: &Dir, own: Ipv4Addr) -> BTreeSet<Ipv4Addr> {
    let find = |(dir, path, setting): (&Dir, &str, &str)| {
        address_of(&read(dir, path).ok()??, setting).filter(|address| *address != own)
    };
    // An edited unit may name a real name server.
    let is_unedited =
        || Some(!OwnedFiles::open(dir, root).ok()?.is_foreign(&rel_path(KUBELET_UNIT).ok()?).ok()?);
    let of_unit = find((root, KUBELET_UNIT, NAME_SERVER)).filter(|_| is_unedited() == Some(true));
    let places = [
        (dir, KUBEADM_CONFIG, NODE_IP),
        (root, ETCD_MANIFEST, ETCD_ANNOTATION),
        (root, API_SERVER_MANIFEST, API_SERVER_ANNOTATION),
    ];
    places.into_iter().filter_map(find).chain(of_unit).collect()
}

/// The name of the etcd member in its manifest.
pub(super) fn member_name(manifest: &str) -> Option<&str> {
    Some(manifest.split_once("--name=")?.1.split_whitespace().next()?.trim_end_matches(['"', '\'']))
}

/// A file's text with `own` in place of the node's `former` addresses.
fn with_address(text: &str, former: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) -> String {
    let (mut new, mut previous) = (String::with_capacity(text.len() + 256), "");
    for line in text.split_inclusive('\n') {
        // Since v1beta4, kubeadm's configuration has a flag's name and value on two lines.
        if SETTINGS.iter().any(|setting| line.contains(setting)) || previous.trim_end().ends_with(NODE_IP) {
            for part in line.split_inclusive(is_separator) {
                let word = part.trim_end_matches(is_separator);
                if word.parse::<Ipv4Addr>().is_ok_and(|address| former.contains(&address)) {
                    new += &part.replacen(word, &own.to_string(), 1);
                } else {
                    new += part;
                }
            }
        } else {
            new += line;
        }
        previous = line;
    }
    // This member's entry in `--initial-cluster`. etcd ignores that flag once it has data.
    let Some(name) = member_name(text) else { return new };
    let entry = |address: Ipv4Addr| format!("{name}=https://{address}:");
    former.iter().fold(new, |text, old| text.replace(&entry(*old), &entry(own)))
}

/// The change of a certificate's names that leaves only `own` of the node's `addresses`.
pub(super) fn only(own: Ipv4Addr, addresses: &BTreeSet<Ipv4Addr>) -> NameChange {
    let removed = addresses.iter().filter(|address| **address != own).map(ToString::to_string).collect();
    NameChange { wanted: [own.to_string()].into(), removed }
}

/// Writes `own` into all files and certificates that this node has. etcd's peer certificate keeps the former addresses, under which
/// the other members still know this one.
///
/// # Errors
/// A certificate or its authority is damaged, or the disk fails.
pub(crate) fn update(host: &Host, addresses: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) -> Result<(), StepError> {
    renewal::change_files(host, || write_address(host, addresses, own))
}

fn write_address(host: &Host, addresses: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) -> Result<(), StepError> {
    for path in SERVER_CERTIFICATES {
        change_names(&host.root, path, &only(own, addresses))?;
    }
    change_names(&host.root, PEER_CERTIFICATE, &only(own, &BTreeSet::new()))?;
    let edit = |text: &str| with_address(text, addresses, own);
    rollback::edit_stored(host, edit)?;
    let manifests = PARTS.map(|part| format!("{MANIFESTS}/{part}.yaml"));
    let on_host = manifests.iter().map(String::as_str).chain(FILES).chain([KUBELET_UNIT]);
    for (dir, path) in on_host.map(|path| (&host.root, path)).chain([(&host.dir, KUBEADM_CONFIG)]) {
        let Some(before) = read(dir, path)? else { continue };
        let (after, at) = (Zeroizing::new(edit(&before)), rel_path(path)?);
        if after == before {
            continue;
        }
        let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
        // An upgrade refuses a unit whose digest qb has not recorded.
        if path == KUBELET_UNIT && !ours.is_foreign(&at)? {
            ours.write(&at, after.as_bytes(), mode(dir, path)?)?;
        } else {
            replace(dir, path, &after)?;
        }
    }
    Ok(())
}

/// Takes the former addresses out of etcd's peer certificate. etcd reads the file for each connection.
pub(crate) fn finish(host: &Host, addresses: &BTreeSet<Ipv4Addr>, own: Ipv4Addr) -> Result<(), StepError> {
    renewal::change_files(host, || change_names(&host.root, PEER_CERTIFICATE, &only(own, addresses)))
}

/// Signs a certificate again, if it exists, with the authority in its folder. The key stays, so one file changes atomically.
fn change_names(root: &Dir, path: &str, change: &NameChange) -> Result<(), StepError> {
    let Some(before) = read(root, path)? else { return Ok(()) };
    let damaged = || StepError::damaged(format!("/{path}"));
    let Some(names) = change.apply(&serving::names(&before).ok_or_else(damaged)?) else { return Ok(()) };
    let authority = Authority::read_in(root, path.rsplit_once('/').ok_or_else(damaged)?.0)?;
    let after = serving::with_names(&before, &names, &authority).map_err(|e| {
        StepError::new(format!("cannot sign /{path} again: {e}"), "check that file; it is tried again")
    })?;
    replace(root, path, &after)
}

fn mode(dir: &Dir, path: &str) -> Result<u32, StepError> {
    Ok(dir.mode(&rel_path(path)?).map_err(|e| StepError::disk(path, &e))?.unwrap_or(0o600))
}

fn replace(dir: &Dir, path: &str, text: &str) -> Result<(), StepError> {
    dir.write(&rel_path(path)?, text.as_bytes(), mode(dir, path)?).map_err(|e| StepError::disk(path, &e))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::config::options::stored::write;

    #[test]
    fn only_an_address_that_qb_or_kubeadm_wrote_is_a_sign_of_a_change() {
        let folder = tempfile::tempdir().unwrap();
        let (root, own) = (Dir::open(folder.path()).unwrap(), Ipv4Addr::new(10, 0, 0, 1));
        let found = || Vec::from_iter(old_addresses(&root, &root, own).iter().map(|old| old.octets()[3]));
        let put = |path: &str, text: &str| write(&root, path, text).unwrap();
        put(KUBEADM_CONFIG, "name: node-ip-a\nother: 10.0.0.9\n- name: node-ip\n  value: 10.0.0.1\n");
        put(ETCD_MANIFEST, "- --advertise-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379\n");
        let unit = "ExecStartPre=/bin/sh -c 'echo nameserver 10.0.0.2 >resolv.conf'\n";
        put(KUBELET_UNIT, unit);
        assert!(found().is_empty(), "{:?}", found());

        let mut ours = OwnedFiles::open(&root, &root).unwrap();
        ours.write(&rel_path(KUBELET_UNIT).unwrap(), unit.as_bytes(), 0o644).unwrap();
        put(KUBEADM_CONFIG, "- name: node-ip\n  value: 10.0.0.3\n");
        put(ETCD_MANIFEST, "kubeadm.kubernetes.io/etcd.advertise-client-urls: https://10.0.0.4:2379\n");
        put(
            API_SERVER_MANIFEST,
            "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint: 10.0.0.5:6443\n",
        );
        assert_eq!(found(), [2, 3, 4, 5]);

        let former = old_addresses(&root, &root, own);
        for path in [KUBEADM_CONFIG, ETCD_MANIFEST, API_SERVER_MANIFEST, KUBELET_UNIT] {
            put(path, &with_address(&read(&root, path).unwrap().unwrap(), &former, own));
        }
        assert!(found().is_empty(), "{:?}", found());
    }

    #[test]
    fn only_the_nodes_own_address_is_replaced() {
        let lines = [
            "    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://OWN:2379",
            "    kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint: OWN:6443",
            "    - --name=h1",
            "    - --initial-cluster=h2=https://10.0.0.2:2380,h1=https://OWN:2380",
            "    - --listen-client-urls=https://127.0.0.1:2379,https://OWN:2379,https://10.0.0.11:2379",
            "    - --listen-metrics-urls=http://110.0.0.1:2381",
            "    - --oidc-issuer-url=https://10.0.0.1/",
            "        host: OWN",
            "    server: https://OWN:6443",
            "KUBELET_KUBEADM_ARGS=\"--node-ip=OWN,fd00::1 --v=2\"",
            "  - name: node-ip\n    value: OWN",
            "  - name: other\n    value: 10.0.0.1",
            "rm -f x; echo nameserver OWN",
        ];
        let text = |own: Ipv4Addr| lines.join("\n").replace("OWN", &own.to_string());
        let all = BTreeSet::from([1, 2, 100].map(|last| Ipv4Addr::new(10, 0, 0, last)));
        for (from, to) in all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to))) {
            assert_eq!(with_address(&text(from), &all, to), text(to), "{from} to {to}");
        }
    }
}
