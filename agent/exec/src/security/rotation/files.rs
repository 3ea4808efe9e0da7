//! What a step of a rotation writes below `/etc/kubernetes`.
//!
//! Each file is replaced atomically, and its new content follows from the new keys and from either its old or its new
//! content. So a step that was interrupted between two files only has to write all of them again.

use qb_drivers::kubeadm::rotation::{SIGNER, blocks, field, trusted, with_field, with_signer};
use qb_drivers::options::keyring::Keyring;
use qb_model::ids::Millis;
use qb_model::state::RotationStep;
use zeroize::Zeroizing;

use super::certificates::reissue;
use super::keys::Keys;
use crate::config::options::stored::{read, required, stored};
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::kubernetes::api::KUBELET;
pub(super) use crate::kubernetes::authority::FOLDER as PKI;
use crate::security::certificates::expiry::{CERTIFICATES, CREDENTIALS, FOLDER, SUPER_ADMIN};
use crate::service::progress::StepError;

/// The field of a kubeconfig with the authorities that it trusts.
pub(super) const AUTHORITY_FIELD: &str = "certificate-authority-data";
/// The files that say whom this node trusts. A worker has the first one only.
const TRUSTED: [&str; 4] = ["ca.crt", "etcd/ca.crt", "front-proxy-ca.crt", "sa.pub"];
const MANIFEST: &str = "etc/kubernetes/manifests/kube-controller-manager.yaml";

/// Paths below `/` with their new contents, in the order in which they are written.
pub(super) type Changes = Vec<(String, Zeroizing<String>)>;

/// The files of a step. `dir` is the cluster's directory.
pub(super) fn changes(
    (root, dir): (&Dir, &Dir),
    step: RotationStep,
    keys: &Keys,
    now: Millis,
) -> Result<Changes, StepError> {
    let (mut all, is_control_plane) = (Changes::new(), keys.are_all());
    let mut add = |path: String, text: String| all.push((path, Zeroizing::new(text)));
    let in_pki = |name: &str| format!("{PKI}/{name}");
    let new = |name: &str| keys.file(name).ok_or_else(|| StepError::damaged("the new keys"));
    let authorities = trusted(step, &required(root, &in_pki("ca.crt"))?, keys.authority());
    // In this step, API servers have new certificates already, and the kubelet reads its file for the last time.
    let for_kubelet = if step < RotationStep::Kubelets { authorities.as_str() } else { keys.authority() };
    let kubelet = with_field(&required(root, KUBELET)?, AUTHORITY_FIELD, for_kubelet);
    kubelet.into_iter().for_each(|text| add(KUBELET.to_owned(), text));
    if is_control_plane && step < RotationStep::Distrust {
        add(in_pki(SIGNER), blocks(&authorities).into_iter().next().unwrap_or_default());
        add(MANIFEST.to_owned(), with_signer(&required(root, MANIFEST)?, true));
    }
    for name in TRUSTED {
        if let Some(new) = keys.file(name) {
            add(in_pki(name), trusted(step, &required(root, &in_pki(name))?, new));
        }
    }
    if !is_control_plane {
        return Ok(all);
    }
    let switches = step == RotationStep::Switch;
    for name in CREDENTIALS.into_iter().chain([SUPER_ADMIN]) {
        let path = format!("{FOLDER}/{name}");
        let Some(mut text) = read(root, &path)? else { continue };
        let mut fields = vec![(AUTHORITY_FIELD, Zeroizing::new(authorities.clone()))];
        if switches {
            let old = field(&text, "client-certificate-data").ok_or_else(|| StepError::damaged(&path))?;
            let (certificate, key) = reissue(&old, (keys.authority(), new("ca.key")?), now)?;
            fields
                .extend([("client-certificate-data", Zeroizing::new(certificate)), ("client-key-data", key)]);
        }
        for (name, pem) in fields {
            text = Zeroizing::new(with_field(&text, name, &pem).ok_or_else(|| StepError::damaged(&path))?);
        }
        add(path, text.to_string());
    }
    if switches {
        for name in ["ca.key", "etcd/ca.key", "front-proxy-ca.key"] {
            add(in_pki(name), new(name)?.to_owned());
        }
        for name in CERTIFICATES {
            let signer = match name {
                "pki/front-proxy-client" => "front-proxy-ca",
                _ if name.contains("etcd") => "etcd/ca",
                _ => "ca",
            };
            let (path, signer) = (
                format!("{FOLDER}/{name}"),
                (new(&format!("{signer}.crt"))?, new(&format!("{signer}.key"))?),
            );
            let (certificate, key) = reissue(&required(root, &format!("{path}.crt"))?, signer, now)?;
            add(format!("{path}.key"), key.to_string());
            add(
                format!("{path}.crt"),
                certificate + if name == "pki/apiserver" { keys.bridge.as_str() } else { "" },
            );
        }
    }
    if step <= RotationStep::Switch {
        let (text, options) = (required(root, &in_pki("sa.key"))?, stored(dir)?.unwrap_or_default());
        let ring = Keyring::parse(&text).ok_or_else(|| StepError::damaged(in_pki("sa.key")))?;
        let (seed, numbers) = (new("sa.key")?, (options.read_keys, options.write_key));
        add(
            in_pki("sa.key"),
            if switches { ring.switched(seed, numbers) } else { ring.trusting(seed, numbers) },
        );
    }
    if step == RotationStep::Distrust {
        add(MANIFEST.to_owned(), with_signer(&required(root, MANIFEST)?, false));
    }
    Ok(all)
}

/// A manifest of the control plane with a label that names the step; without it in the last one. That makes it another pod,
/// which the kubelet starts at once. It would wait longer each time before it restarts a container of the same pod.
pub(super) fn marked(manifest: &str, step: RotationStep) -> String {
    const LABEL: &str = "qb.io/rotation:";
    let plain = String::from_iter(
        manifest.split_inclusive('\n').filter(|line| !line.trim_start().starts_with(LABEL)),
    );
    if step >= RotationStep::Distrust {
        return plain;
    }
    let labels = format!("\n  labels:\n    {LABEL} {}\n    component:", step.word());
    plain.replacen("\n  labels:\n    component:", &labels, 1)
}

/// Writes the files that differ, and keeps their modes.
pub(super) fn write((root, dir): (&Dir, &Dir), all: &[(String, Zeroizing<String>)]) -> Result<(), StepError> {
    let mut ours = OwnedFiles::open(dir, root)?;
    for (path, text) in all {
        if read(root, path)?.as_ref() == Some(text) {
            continue;
        }
        let (at, disk) = (rel_path(path)?, |e| StepError::disk(format!("/{path}"), &e));
        let mode = root.mode(&at).map_err(disk)?.unwrap_or(0o600);
        // A join recorded the digests of the files that it brought.
        if ours.paths().any(|known| *known == at) && !ours.is_foreign(&at)? {
            ours.write(&at, text.as_bytes(), mode)?;
        } else {
            root.write(&at, text.as_bytes(), mode).map_err(disk)?;
        }
    }
    Ok(())
}
