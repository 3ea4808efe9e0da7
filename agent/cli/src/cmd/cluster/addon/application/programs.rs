//! Runs `helm` and `kustomize` of this computer.

use std::io;
use std::path::Path;
use std::process::Stdio;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use crate::error::CliError;

/// Most bytes that a program may print: YAML is longer than the JSON in a bundle.
pub(super) const OUTPUT_BYTES: u64 = 2 * qb_drivers::addon_sets::application::OBJECTS_BYTES as u64;
/// Most bytes of its messages that are read.
const MESSAGE_BYTES: u64 = 1 << 20;

/// What a program printed.
pub(super) struct Output {
    pub has_succeeded: bool,
    pub stdout: String,
    /// The lines of its stderr, without empty ones.
    pub messages: Vec<String>,
}

/// Runs a program to its end, with `input` as its stdin.
///
/// # Errors
/// It cannot be started, or prints too much or something that is not UTF-8.
pub(super) async fn run(command: &mut Command, input: &[u8]) -> io::Result<Output> {
    let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.kill_on_drop(true).spawn()?;
    let (Some(mut stdin), Some(stdout), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(io::ErrorKind::BrokenPipe.into());
    };
    let write = async move {
        // A program that fails may not read its input. Its exit code tells.
        let _ = stdin.write_all(input).await;
        Ok(())
    };
    let read = async move {
        let mut text = String::new();
        if stdout.take(OUTPUT_BYTES + 1).read_to_string(&mut text).await? as u64 > OUTPUT_BYTES {
            return Err(io::Error::other(format!("it prints more than {OUTPUT_BYTES} bytes")));
        }
        Ok(text)
    };
    let read_messages = async move {
        let mut bytes = Vec::new();
        stderr.take(MESSAGE_BYTES).read_to_end(&mut bytes).await.map(|_| bytes)
    };
    let ((), stdout, stderr) = tokio::try_join!(write, read, read_messages)?;
    let stderr = String::from_utf8_lossy(&stderr);
    let messages = stderr.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    Ok(Output { has_succeeded: child.wait().await?.success(), stdout, messages })
}

impl Output {
    /// Why the program failed, as one line without a full stop.
    pub(super) fn reason(&self) -> String {
        let first = self.messages.iter().position(|line| line.starts_with("Error: ")).unwrap_or_default();
        let lines = self.messages[first..].iter().filter(|line| !line.starts_with("Use --debug"));
        let text = Vec::from_iter(lines.map(String::as_str)).join(" ");
        text.trim_start_matches("Error: ").trim_end_matches('.').to_owned()
    }
}

/// The program that the variable HELM names, else the one in the PATH. No setting of the user's can lead it to a cluster.
pub(super) fn helm(kubeconfig: &Path) -> Command {
    let mut command =
        Command::new(std::env::var_os("HELM").filter(|it| !it.is_empty()).unwrap_or("helm".into()));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HELM_KUBE")) {
        command.env_remove(name);
    }
    // Debugging prints the rendered Secrets.
    command.env_remove("HELM_DEBUG").env("KUBECONFIG", kubeconfig);
    command
}

pub(super) async fn run_helm(command: &mut Command, input: &str) -> Result<Output, CliError> {
    run(command, input.as_bytes()).await.map_err(|e| {
        CliError::failed(format!("A chart is rendered by helm on this computer, which cannot be run: {e}."))
            .remedy("install Helm 3.13 or newer, or set HELM=/path/to/helm; the site needs none")
    })
}
