//! The virtual machine itself.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use qb_tests::lab::{Kind, Lab, State, Vm};

/// As a power cut does that comes between the writes of a bitmap and of its checksum.
fn damage_bitmap_checksum(host_dir: &Path) -> Result<()> {
    let script = r"printf 'set_bg 0 block_bitmap_csum 1\nset_bg 0 checksum calc\n' | debugfs -w -f - disk.img
        debugfs -R ls disk.img 2>&1 | grep 'bitmap checksum does not match'";
    let ran = Command::new("sh").args(["-c", script]).current_dir(host_dir).output()?;
    ensure!(ran.status.success(), "the checksum is still correct: {ran:?}");
    Ok(())
}

#[test]
fn a_power_cut_loses_exactly_what_was_not_synced() -> Result<()> {
    let lab = Lab::create("t-vm")?;
    let other = lab.boot([1], &Kind::kubernetes())?.remove(0);
    let host = lab.boot_vm([2], &Kind::kubernetes(), &Vm::default())?.remove(0);
    host.shell(r#"test "$(systemd-detect-virt)" = qemu; test -e "/boot/vmlinuz-$(uname -r)""#)?;
    let ran = host.exec(&["sh", "-c", "echo \"it's\"; echo why >&2; exit 3"])?;
    ensure!((ran.code, &*ran.stdout, &*ran.stderr) == (3, "it's\n", "why\n"), "{ran:?}");

    let ping = ["ping", "-c", "1", "-W", "5", "h2"];
    other.ok(&ping)?;
    lab.cut(1, 2)?;
    other.exec(&ping)?.ended(1)?;
    lab.heal()?;

    let bytes: Vec<u8> = (0..=255).cycle().take(1 << 20).collect();
    host.write_file("/root/synced", &bytes, 0o600)?;
    host.shell("sysctl vm.dirty_writeback_centisecs=0; sync; echo data >/root/unsynced; sync /root")?;
    host.kill()?;
    ensure!(host.state()? == State::Off && host.exec(&["true"]).is_err(), "it runs on");
    damage_bitmap_checksum(&lab.place().host_dir(2))?;
    lab.boot_again([2])?;
    ensure!(host.read_file("/root/synced")? == bytes, "a synced file has changed");
    ensure!(host.read_file("/root/unsynced")?.is_empty(), "data that was never synced is on the disk");

    host.power_off()?;
    lab.destroy()?;
    let left = lab.leftovers()?;
    ensure!(left.is_empty(), "left: {left:?}");
    Ok(())
}
