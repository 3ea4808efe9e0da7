//! Asks the kubeadm of a new bundle for its images, where this computer can run it.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use qb_drivers::kubeadm::images::{LIST_ARGUMENTS, Required, list_configuration};
use qb_model::Version;

use crate::error::CliError;
use crate::out::Out;
use crate::text::clean;

/// The images that the bundle of a folder must have. `arch` is that of its programs, such as `x86_64`. Where kubeadm
/// cannot be started, says so and returns what is known without it.
///
/// # Errors
/// kubeadm runs and fails.
pub(super) fn required_images(
    folder: &Path,
    arch: &str,
    version: &Version,
    out: &Out,
) -> Result<Required, CliError> {
    let ran = if cfg!(target_os = "linux") && arch == std::env::consts::ARCH {
        run(&folder.join("bin/kubeadm"), version).map_err(|e| e.to_string())
    } else {
        Err(format!("it is for Linux on {arch}"))
    };
    match ran {
        Ok(ran) if ran.status.success() => {
            Ok(Required::listed(version, &String::from_utf8_lossy(&ran.stdout)))
        }
        Ok(ran) => {
            let said = clean(String::from_utf8_lossy(&ran.stderr).trim());
            let text =
                format!("The bundle's kubeadm cannot list the images of {version} ({}): {said}", ran.status);
            Err(CliError::usage(text).remedy("give the version of that kubeadm with --version"))
        }
        Err(why) => {
            out.hint(&format!(
                "The bundle's kubeadm cannot run on this computer: {why}. The tags of etcd and CoreDNS are checked \
                 when a node unpacks the bundle."
            ));
            Ok(Required::predicted(version))
        }
    }
}

/// Runs kubeadm without this process's environment, which can hold the passphrase of a key.
fn run(kubeadm: &Path, version: &Version) -> io::Result<Output> {
    let run = |program: &Path| {
        let mut command = Command::new(program);
        command.args(LIST_ARGUMENTS).env_clear();
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // It fits into the pipe. A kubeadm that ends without reading it explains that by its status.
            let _ = input.write_all(list_configuration(version).as_bytes());
        }
        child.wait_with_output()
    };
    match run(&std::path::absolute(kubeadm)?) {
        // Downloads are not executable, and the files of somebody's folder are not ours to change.
        #[cfg(unix)]
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
            use std::os::unix::fs::PermissionsExt as _;
            let folder = tempfile::tempdir()?;
            let copy = folder.path().join("kubeadm");
            std::fs::copy(kubeadm, &copy)?;
            std::fs::set_permissions(&copy, std::fs::Permissions::from_mode(0o700))?;
            run(&copy)
        }
        ran => ran,
    }
}
