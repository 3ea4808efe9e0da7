//! Loads kernel modules and sets kernel settings that Kubernetes needs. At boot, configuration files that the driver
//! writes do the same.

use std::fs;
use std::path::{Path, PathBuf};

use qb_drivers::host_step::Sysctl;

use crate::host::Host;
use crate::host::programs::{Call, SystemProgram};
use crate::machine::facts::kernel::{has_module, sysctl};
use crate::service::progress::StepError;

/// Bytes of a module's name or a setting's key.
const NAME_BYTES: usize = 100;

/// Whether all modules are present and all settings have these values.
pub(crate) fn check(host: &Host, modules: &[String], sysctls: &[Sysctl]) -> Result<bool, StepError> {
    let root = host.root.path();
    for module in modules {
        if !has_module(root, clean_module(module)?) {
            return Ok(false);
        }
    }
    for one in sysctls {
        if !is_set(root, one)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Loads modules, then sets the values: some settings come with a module.
pub(crate) async fn apply(host: &Host, modules: &[String], sysctls: &[Sysctl]) -> Result<(), StepError> {
    let root = host.root.path();
    for module in modules {
        if !has_module(root, clean_module(module)?) {
            load(host, module).await?;
        }
    }
    for one in sysctls {
        if !is_set(root, one)? {
            set(root, one)?;
        }
    }
    Ok(())
}

async fn load(host: &Host, module: &str) -> Result<(), StepError> {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let folders = ["lib/modules", "usr/lib/modules"];
    if !folders.iter().any(|folder| host.root.path().join(folder).join(&release).is_dir()) {
        return Err(StepError::new(
            format!("this host's kernel {release} has no {module}, and no modules are installed for it"),
            "restart the host if its kernel was upgraded, else install the kernel package of its distribution",
        ));
    }
    let output = host.programs.run(Call::system(SystemProgram::Modprobe, [module])).await?;
    let doing = format!("modprobe {module}");
    let remedy = "install the package with all modules of this kernel (kernel-modules-extra on RHEL)";
    output.success(&doing, remedy).map(drop)
}

fn clean_module(module: &str) -> Result<&str, StepError> {
    let clean = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'-');
    // Excludes options and paths.
    let ok = !module.is_empty()
        && module.len() <= NAME_BYTES
        && !module.starts_with('-')
        && module.bytes().all(clean);
    if ok { Ok(module) } else { Err(StepError::damaged(format!("the module {module:?}"))) }
}

/// The file of a setting such as `net.ipv4.ip_forward`.
fn place(root: &Path, key: &str) -> Result<PathBuf, StepError> {
    let clean = |word: &str| {
        !word.is_empty() && word.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'-'))
    };
    if key.len() > NAME_BYTES || !key.split('.').all(clean) {
        return Err(StepError::damaged(format!("the kernel setting {key:?}")));
    }
    Ok(root.join("proc/sys").join(key.replace('.', "/")))
}

fn is_set(root: &Path, one: &Sysctl) -> Result<bool, StepError> {
    place(root, &one.key)?;
    Ok(sysctl(root, &one.key).as_deref() == Some(one.value.trim()))
}

fn set(root: &Path, one: &Sysctl) -> Result<(), StepError> {
    let path = place(root, &one.key)?;
    fs::write(&path, &one.value).map_err(|error| {
        StepError::new(
            format!("the kernel setting {} cannot be set to {}: {error}", one.key, one.value),
            format!("`sysctl -w {}={}` on this host shows why", one.key, one.value),
        )
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn settings_are_set_below_their_folder_only() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        fs::create_dir_all(root.join("proc/sys/net/ipv4")).unwrap();
        fs::write(root.join("proc/sys/net/ipv4/ip_forward"), "0\n").unwrap();
        let one = |key: &str, value: &str| Sysctl { key: key.to_owned(), value: value.to_owned() };
        let forward = one("net.ipv4.ip_forward", "1");
        assert!(!is_set(root, &forward).unwrap());
        set(root, &forward).unwrap();
        assert!(is_set(root, &forward).unwrap());
        for key in ["net/ipv4", "net..x", "", ".", "net.ipv4.", "a\nb", "../x"] {
            assert!(set(root, &one(key, "1")).is_err(), "{key:?}");
        }
        let error = set(root, &one("net.none.such", "1")).unwrap_err();
        assert!(error.text.contains("net.none.such") && error.remedy.contains("sysctl -w"), "{error:?}");
    }

    #[test]
    fn modules_are_known_by_what_they_bring() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        fs::create_dir_all(root.join("proc/sys/net/bridge")).unwrap();
        fs::create_dir_all(root.join("sys/module/ip_vs")).unwrap();
        fs::write(root.join("proc/filesystems"), "nodev\tsysfs\n\text4\nnodev\toverlay\n").unwrap();
        assert!(has_module(root, "overlay") && has_module(root, "ip-vs"));
        assert!(!has_module(root, "br_netfilter"));
        fs::write(root.join("proc/sys/net/bridge/bridge-nf-call-iptables"), "1").unwrap();
        assert!(has_module(root, "br_netfilter"));
        for module in ["", "-r", "a/b", "a b", "../x"] {
            assert!(clean_module(module).is_err(), "{module:?}");
        }
    }
}
