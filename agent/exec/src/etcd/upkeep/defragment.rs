//! Gives back the space that this node's member of the store (etcd) no longer uses. Its file never shrinks by itself, and
//! at its quota the store refuses all writes until somebody does this and ends the alarm.

use std::time::Duration;

use serde_json::Value;

use crate::host::Host;
use crate::kubernetes::etcd::{self, OWN, etcdctl};
use crate::service::progress::StepError;

/// Time limit: the member copies all that is in use, and answers nobody meanwhile.
pub(super) const LIMIT: Duration = Duration::from_secs(300);
/// Bytes of a file below which that pause is not worth it.
const SMALL: u64 = 100 << 20;
const REMEDY: &str = "it is tried again; `qb cluster health` shows the state of etcd";

/// Whether a file of `size` bytes, of which `used` are in use, is to be defragmented.
fn is_due(size: u64, used: u64, is_full: bool) -> bool {
    if is_full { used < size / 10 * 9 } else { size > SMALL && used < size / 2 }
}

async fn ask(host: &Host, args: &[&str]) -> Result<Vec<u8>, StepError> {
    // The later of two equal flags counts.
    let patience = format!("--command-timeout={}s", LIMIT.as_secs());
    let call = etcdctl(host, OWN, &[args, &[&patience]].concat()).limit(LIMIT);
    host.programs.run(call).await?.success(&format!("etcdctl {}", args[0]), REMEDY)
}

async fn status(host: &Host) -> Result<Value, StepError> {
    let all = serde_json::from_slice::<Value>(&ask(host, &["endpoint", "status", "--write-out=json"]).await?);
    Ok(all.map_err(|_| StepError::new("etcdctl endpoint status printed no endpoints", REMEDY))?[0]["Status"]
        .take())
}

/// Defragments if that is due. A store that is full of what is in use stays so, with its alert.
pub(crate) async fn run(host: &Host) -> Result<(), StepError> {
    let mut now = status(host).await?;
    let is_full = now["errors"].to_string().contains("NOSPACE");
    if is_full {
        // API servers drop old revisions by a write, which the store refuses now. Another member may have done it.
        match ask(host, &["compaction", "--physical", &now["header"]["revision"].to_string()]).await {
            Err(error) if !error.text.contains("has been compacted") => return Err(error),
            _ => now = status(host).await?,
        }
    }
    let Some((size, used)) = now["dbSize"].as_u64().zip(now["dbSizeInUse"].as_u64()) else {
        return Err(StepError::new("etcdctl endpoint status printed no database sizes", REMEDY));
    };
    if !is_due(size, used, is_full) {
        return Ok(());
    }
    if !is_full {
        etcd::other_members(host).await?;
    }
    ask(host, &["defrag"]).await?;
    if is_full {
        // A member that is still full raises it again, and then does the same.
        ask(host, &["alarm", "disarm"]).await?;
    }
    eprintln!("the etcd member was defragmented: {} of {} MiB were in use", used >> 20, size >> 20);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_pauses_only_for_much_space_or_when_nothing_can_be_written() {
        for (size, used, is_full, expected) in [
            (90, 1, false, false),
            (400, 150, false, true),
            (400, 250, false, false),
            (2_048, 1_700, true, true),
            (2_048, 2_000, true, false),
        ] {
            assert_eq!(is_due(size << 20, used << 20, is_full), expected, "{used} of {size}");
        }
    }
}
