//! Runs shell scripts on the hosts of a test cluster, and waits for their results.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
pub(super) use qb_tests::kubernetes::TOOLS;
use qb_tests::lab::{Host, Lab, State};

/// A source of packages on the host itself, with a newer version of an installed one that wants a restart.
pub(super) const SOURCE: &str = r#"mkdir -p /srv/apt /srv/p/DEBIAN; cd /srv/apt
    for v in 1 2; do
        printf 'Package: theirs\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n' $v >../p/DEBIAN/control
        dpkg-deb -b ../p $v.deb
        printf '#!/bin/sh\ntouch /run/reboot-required\n' >../p/DEBIAN/postinst; chmod 755 ../p/DEBIAN/postinst
    done
    dpkg -i 1.deb
    { cat ../p/DEBIAN/control; echo "Filename: ./2.deb"; echo "Size: $(stat -c %s 2.deb)"; echo "SHA256: $(sha256sum <2.deb | cut -c-64)"; } >Packages
    rm -rf /etc/apt/sources.list.d/*; echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list"#;

/// Runs a script with [`TOOLS`], stopping at its first failing command, and prints how long it took.
pub(super) fn run(host: &Host, what: &str, script: &str) -> Result<()> {
    let begun = Instant::now();
    let ran = host
        .exec_within(ENTER * 2, &["sh", "-euxc", &format!("{TOOLS}{script}")])?
        .ended(0)
        .context(what.to_owned())?;
    eprintln!("{}{what:>40}: {:5.1} s", ran.stdout, begun.elapsed().as_secs_f32());
    Ok(())
}

/// Repeats a script with [`TOOLS`] until its last command succeeds.
pub(super) fn until(host: &Host, what: &str, script: &str) -> Result<()> {
    poll(host, what, || host.shell(&format!("{TOOLS}{script}"))).map(drop)
}

/// Waits for a condition whose check starts programs.
pub(super) fn poll<T>(host: &Host, what: &str, check: impl Fn() -> Result<T>) -> Result<T> {
    host.eventually(ENTER, what, |_| check())
}

/// Starts a host again that has shut itself down to restart.
pub(super) fn comes_back(lab: &Lab, host: &Host) -> Result<()> {
    host.eventually(ENTER, "the host restarts", |host| {
        ensure!(host.state()? == State::Off, "it runs");
        Ok(())
    })?;
    lab.boot_again([host.index()]).map(drop)
}
