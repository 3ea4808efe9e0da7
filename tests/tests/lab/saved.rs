//! Saved disks: made once, the same for every test, and made anew when they do not fit.

use anyhow::{Result, bail, ensure};
use qb_tests::lab::{Inputs, Kind, Lab, Setup};

/// Changes that only a whole copy of an overlay keeps: a deleted file, a replaced folder, an owner.
const CHANGES: &str =
    "rm /etc/issue; rm -r /etc/skel; mkdir /etc/skel; install -o 12 -m 4751 /dev/null /root/own";
const KEPT: &str = r#"test ! -e /etc/issue; test -z "$(ls -A /etc/skel)"; test ! -e /root/used
    test "$(stat -c '%u %a' /root/own)" = '12 4751'; touch /root/used"#;

/// Boots a host of these inputs in a new laboratory, and returns whether it had to be set up.
fn is_made(input: &str) -> Result<bool> {
    let (lab, mut made) = (Lab::create("t-saved")?, false);
    let setup =
        Setup { name: "test", hosts: 1..=1, kind: &Kind::default(), inputs: Inputs::default().text(input) };
    let hosts = lab.boot_saved(&setup, || {
        let hosts = lab.boot([1], setup.kind)?;
        made = true;
        if input == "fails" {
            bail!("the setup fails");
        }
        hosts[0].shell(CHANGES).map(|_| hosts)
    })?;
    hosts[0].shell(KEPT)?;
    Ok(made)
}

#[test]
fn disks_are_made_once_for_the_same_inputs() -> Result<()> {
    // This also takes away what an earlier run saved.
    ensure!(
        is_made("fails").is_err_and(|e| e.to_string() == "the setup fails"),
        "a failed setup went through"
    );
    for (input, wanted) in [("one", true), ("one", false), ("two", true)] {
        ensure!(is_made(input)? == wanted, "{input} should be made: {wanted}");
    }
    Ok(())
}
