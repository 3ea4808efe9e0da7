//! The executor's helper under a real systemd: it outlasts its time limit while its job advances, and no longer.

use anyhow::{Result, ensure};
use qb_tests::fleet::Packages;
use qb_tests::lab::{Kind, Lab};

/// Runs an update with a limit of 8 s, in a unit like the executor's. The package manager works for 12 s, then hangs.
const UPDATE: &str = r#"
    printf '#!/bin/sh\nfor n in $(seq 12); do echo "package $n"; sleep 1; done; exec sleep infinity\n' >/usr/sbin/apt-get
    chmod 755 /usr/sbin/apt-get
    umask 077; mkdir -p /root/exec/host; cd /root/exec/host
    echo '{"v":1,"cluster":"none","hidden":[],"work":{"update":{"security":false}}}' >machine.json
    if systemd-run --quiet --wait -p Type=oneshot -p NotifyAccess=main -p TimeoutStartSec=8 -E QB_STALL_LIMIT_S=8 \
        /usr/libexec/qb/qb-exec host "$PWD/machine.json"; then exit 1; fi
    cat machine.result"#;

#[test]
fn a_helper_is_ended_only_when_its_job_stops_advancing() -> Result<()> {
    let lab = Lab::create("t-slow")?;
    let hosts = lab.boot(1..=1, &Kind::default())?;
    let host = &hosts[0];
    host.push(&Packages::find()?.deb("qb-agent")?, "/root/qb-agent.deb")?;
    host.apt_install("/root/qb-agent.deb")?;
    let result = host.shell(UPDATE)?.stdout;
    ensure!(result.contains("made no progress for") && result.contains("package 12"), "{result}");
    Ok(())
}
