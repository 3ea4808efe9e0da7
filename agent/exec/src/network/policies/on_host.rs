//! Sets the rules of network policies. They are stored, so that they hold after a reboot before any API server answers.

use super::chains;
use super::rules::Rules;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::ORDER_BYTES;
use crate::host::programs::SystemProgram::{Ip6tablesRestore, Ip6tablesSave, IptablesRestore, IptablesSave};
use crate::network::on_host::{RULES, change_tables, own_pods, read_tables, restore};
use crate::service::progress::StepError;

/// The rules that were set last, in the cluster's directory.
const FILE: &str = "policies.json";

/// The rules that were set last.
pub(crate) fn stored(dir: &Dir) -> Result<Rules, StepError> {
    let bytes = dir.read(&rel_path(FILE)?, ORDER_BYTES).map_err(|e| StepError::disk(FILE, &e))?;
    bytes.map_or(Ok(Rules::default()), |bytes| {
        serde_json::from_slice(&bytes).map_err(|_| StepError::damaged(FILE))
    })
}

/// Sets other rules.
pub(crate) async fn replace(host: &Host, rules: &Rules) -> Result<(), StepError> {
    set(host, rules).await?;
    let bytes = serde_json::to_vec(rules).map_err(|_| StepError::damaged(FILE))?;
    host.dir.write(&rel_path(FILE)?, &bytes, 0o600).map_err(|e| StepError::disk(FILE, &e))
}

/// Sets the stored rules again where they are gone, and then the pod network that they guard. Returns what had changed.
pub(crate) async fn restore_with_network(host: &Host) -> Result<Vec<&'static str>, StepError> {
    let rules = stored(&host.dir)?;
    let were_gone = rules != Rules::default() && set(host, &rules).await?;
    let mut changed = restore(host).await?;
    if were_gone && !changed.contains(&RULES) {
        changed.push(RULES);
    }
    Ok(changed)
}

/// Returns whether anything had to be changed. A node that has left its cluster gets no rules.
async fn set(host: &Host, rules: &Rules) -> Result<bool, StepError> {
    let Some(own) = own_pods(&host.dir)? else { return Ok(false) };
    let mut filters = vec![(chains::ipv4(rules, own), IptablesSave, IptablesRestore)];
    if host.root.path().join("proc/sys/net/ipv6").exists() {
        filters.push((chains::ipv6(rules), Ip6tablesSave, Ip6tablesRestore));
    }
    let mut is_changed = false;
    for (lines, save, restore) in filters {
        if let Some(script) = chains::change(&lines, &read_tables(host, save).await?) {
            change_tables(host, restore, script).await?;
            is_changed = true;
        }
    }
    Ok(is_changed)
}
