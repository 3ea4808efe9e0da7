//! Orders for a site that went offline before its relay had copied everything.

use anyhow::Result;
use qb_tests::wait::eventually;

use super::SOON;
use super::people::shell;
use super::through_relay::Linked;

/// Runs a script in which `far` is `qb` at the relay, and `queued` expects that an order waits there.
fn run(linked: &Linked, script: &str) -> Result<()> {
    let tools = format!(
        r#"far() {{ qb --door relay:{} "$@"; }}
        queued() {{ fails 5 'waits at the relay' far "$@" -y --no-wait; }}"#,
        linked.relay.url()
    );
    shell(&linked.site, &format!("{tools}\n{script}"))
}

fn orders_wait(linked: &mut Linked) -> Result<()> {
    let copied = linked.site.head()?.index;
    linked.relay.await_audit_copy(copied)?;
    run(
        linked,
        r#"qb node label node-1 missed=yes -y
        qb node rename node-1 till -y
        qb key new ana --no-passphrase
        qb admin add ana --role operator --public-key="$(qb key export-public ana)" -y"#,
    )?;
    eventually(SOON, "the relay has the trust log", || run(linked, "far admin list -o name | grep -x ana"))?;
    linked.site.kill();

    linked.relay.restart_with_records(copied)?;
    run(
        linked,
        "rm -f known/lyon.verified
        queued node label node-1 overwrites=yes
        fails 4 'records that this computer lacks' far node label till renamed=yes -y
        queued node label node-2 late=yes
        queued node policy --consent on
        queued node revoke node-3 --confirm node-3
        fails 4 'Cannot verify the' far policy set --cosigned node.revoke -y",
    )?;
    linked.relay.restart_with_records(0)?;
    run(linked, "queued admin remove ana --confirm ana")?;

    linked.site.start()?;
    eventually(SOON * 3, "the orders are applied, except the one that would undo a missing record", || {
        run(
            linked,
            r#"test "$(qb admin list -o name)" = mira
            far intent list -o json | grep stale_generation
            qb site export -o site.yaml; grep late: site.yaml; grep missed: site.yaml
            qb node policy -o json | grep 'consent": *true'
            qb audit list -o json | grep 'revoke.*node-3'"#,
        )
    })
}

#[test]
fn orders_wait_at_a_relay_that_lacks_the_last_records() {
    let (mut linked, _) = Linked::founded(197, |_| {}).expect("a site starts");
    let result = orders_wait(&mut linked);
    linked.or_logs(result);
}

fn from_the_copied_state(linked: &mut Linked) -> Result<()> {
    // A copy counts only if the present voters have signed it, and the site is killed as soon as there is one.
    eventually(SOON * 3, "all machines vote", || {
        run(linked, "qb site status | grep '3 of 3 voters answer'")
    })?;
    // The relay misses the records whose bodies the site drops.
    linked.relay.kill();
    super::audit_archive::order(&mut linked.site, 600)?;
    run(linked, "qb node rename node-1 till -y")?;
    linked.relay.start()?;
    linked.relay.await_state_copy()?;
    let last = linked.site.head()?.index;
    linked.relay.await_audit_copy(last)?;
    linked.site.kill();
    run(linked, "rm -f known/lyon.verified; queued node label till late=yes")
}

#[test]
fn a_new_computer_signs_for_an_offline_site_that_has_dropped_records() {
    let (mut linked, _) = Linked::founded(166, |_| {}).expect("a site starts");
    let result = from_the_copied_state(&mut linked);
    linked.or_logs(result);
}
