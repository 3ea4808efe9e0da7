//! Digests of the files of the API server's audit log.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::Path;

use qb_drivers::options::render::LOGS;
use qb_model::audit_log::{AuditLogHead, EVENT_BYTES};
use qb_model::ids::{Digest, Name};
use sha2::{Digest as _, Sha256};

use crate::host::dir::Dir;
use crate::service::progress::StepError;

/// What stands before an event's id, which is the fourth field of its line.
const BEFORE_ID: &str = "\"auditID\":\"";

/// The name and the head of the oldest file that is not `recorded` with all its bytes; none if there is none.
pub(crate) fn next_head(
    cluster: &Name,
    recorded: &BTreeMap<String, u64>,
) -> Result<Option<(String, AuditLogHead)>, StepError> {
    match Dir::open(Path::new(LOGS)).and_then(|dir| next_in(&dir, cluster, recorded)) {
        // The API server has not started with the option yet, or has just renamed a file.
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        next => next.map_err(|e| StepError::disk(LOGS, &e)),
    }
}

fn next_in(
    dir: &Dir,
    cluster: &Name,
    recorded: &BTreeMap<String, u64>,
) -> io::Result<Option<(String, AuditLogHead)>> {
    let mut names = dir.names()?;
    // Full files are `audit-TIME.log`, which sorts before `audit.log`.
    names.retain(|name| name.as_str().starts_with("audit") && name.as_str().ends_with(".log"));
    names.sort();
    for name in names {
        let Some(file) = dir.file(&name)? else { continue };
        let length = file.metadata()?.len();
        if length == 0 || recorded.get(name.as_str()) == Some(&length) {
            continue;
        }
        let (mut rest, mut piece, mut hash) = (file.take(length), vec![0; 64 * 1024], Sha256::new());
        let (mut bytes, mut first_event) = (0, String::new());
        while let read @ 1.. = rest.read(&mut piece)? {
            if bytes == 0 {
                let text = String::from_utf8_lossy(&piece[..read]);
                let id = text.split_once(BEFORE_ID).map(|(_, id)| id).unwrap_or_default();
                first_event =
                    id.chars().take_while(|c| AuditLogHead::is_of_id(*c)).take(EVENT_BYTES).collect();
            }
            hash.update(&piece[..read]);
            bytes += read as u64;
        }
        let head = AuditLogHead {
            cluster: cluster.clone(),
            first_event,
            bytes,
            sha256: Digest(hash.finalize().into()),
        };
        return Ok(Some((name.to_string(), head)));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn full_files_come_first_and_once_and_the_last_whenever_it_has_grown() {
        let (folder, mut recorded) = (tempfile::tempdir().unwrap(), BTreeMap::new());
        let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        let mut next = || {
            let (name, head) =
                next_in(&Dir::open(folder.path()).unwrap(), &"c1".parse().unwrap(), &recorded).unwrap()?;
            assert!(head.is_well_formed());
            recorded.insert(name, head.bytes);
            Some(head.to_string())
        };
        write("audit.log", "{\"auditID\":\"b-2\u{1b}[m\"}\n");
        write("audit-2026-01-02T03-04-05.678.log", "abc");
        write("other.log", "x");
        let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(next().unwrap(), format!("API audit log of c1 from event : 3 bytes, SHA-256 {sum}"));
        assert!(next().unwrap().contains("from event b-2: 21 bytes"));
        assert_eq!(next(), None);
        write("audit.log", "{\"auditID\":\"b-2\"}\n{\"auditID\":\"c\"}\n");
        assert!(next().unwrap().contains("from event b-2: 34 bytes"));
    }
}
