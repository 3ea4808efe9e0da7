#!/usr/bin/env python3
"""Plants faults, one at a time, and asserts that a named test catches each: `just mutants [NAME...]`.

The test build (`.ci/env`) has `cfg(mutant)`, which no other build sets; QB_MUTANT chooses the fault when a test
runs. First every test must pass without a fault. Ends with `caught N/M`, and with status 1 if a fault survives, if
one is planted in the code and not listed here, or listed and not planted.
"""

import json
import os
import pathlib
import re
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
LIMIT = 300

# The programs by their short names: crate and target.
PROGRAMS = {
    "rules": ("consensus/model", "qb_model"),
    "mesh": ("mesh", "qb_mesh"),
    "model": ("consensus/model", "main"),
    "consensus": ("consensus", "qb_consensus"),
    "cluster": ("consensus", "cluster"),
    "cli": ("agent/cli", "cli"),
    "portal": ("relay/portal", "portal"),
    "relay": ("relay", "relay"),
    "site": ("tests", "site"),
}
SIMULATION = "simulation::every_seed_holds_and_heals"

# Each fault: the program and the test (or the group of tests) that catches it, and how many seeds a simulation may take.
FAULTS = {
    # The log and the group
    "ack-before-fsync": ("consensus", SIMULATION, 60),
    "forget-vote": ("consensus", SIMULATION, 400),
    "forget-truncation": ("consensus", "log::tests::crash::acknowledged_survives", 0),
    "rot-is-torn": ("consensus", "log::tests::rot::table", 0),
    "lease-read": ("cluster", "failover::a_leader_that_was_replaced_answers_no_reads", 0),
    "ship-uncommitted": ("cluster", "follow::a_follower_gets_what_is_committed", 0),
    "one-voter-elects": ("consensus", "failover::judge::tests::verdicts", 0),
    "any-epoch": ("consensus", "gate::tests::table", 0),
    "believe-any-speaker": ("consensus", "gate::tests::table", 0),
    "take-a-seat-twice": ("cluster", "group::a_seat_is_never_taken_twice_even_if_all_of_it_is_gone", 0),
    "admit-anybody": ("consensus", "simulation::policy::admission::tests::only_members_speak", 0),
    # What admins sign
    "no-signature-check": ("model", "trust::signatures", 0),
    "no-replay-table": ("consensus", SIMULATION, 40),
    "any-role": ("model", "trust::roles", 0),
    "any-site": ("consensus", SIMULATION, 40),
    "never-expires": ("consensus", SIMULATION, 40),
    "no-type-in-pae": ("model", "trust::signatures", 0),
    "lenient-verify": ("model", "trust::signatures", 0),
    "forget-rejections": ("model", "state::holds", 0),
    "count-keys": ("model", "trust::owners", 0),
    "any-key-class": ("model", "trust::roles", 0),
    "any-anchor": ("model", "trust::judging::an_anchor_is_a_head_of_this_site", 0),
    "no-last-owner": ("model", "trust::owners", 0),
    "members-twice": ("model", "trust::strict", 0),
    "labels-are-the-sites": ("model", "trust::judging::s10", 0),
    "no-reserved-room": ("model", "trust::judging::s11", 0),
    "no-issued-floor": ("model", "trust::judging::s15", 0),
    "any-author": ("model", "trust::owners::s76", 0),
    "revoked-keys-sign": ("model", "trust::owners::s18", 0),
    "full-for-removals": ("model", "state::room::a_full_trust_log", 0),
    "one-owner-is-enough": ("model", "trust::owners::s23", 0),
    "forget-signatures": ("model", "state::pending::s22", 0),
    "never-judge-again": ("model", "state::pending::s21", 0),
    "hold-nothing": ("model", "state::holds::s19", 0),
    "no-recovery-delay": ("model", "state::recovery::s25", 0),
    "grants-work-twice": ("model", "trust::grants", 0),
    "tokens-fit-all": ("model", "state::tokens", 0),
    # The site's time, nodes and epochs
    "one-clock-is-enough": ("model", "state::time::s13", 0),
    "any-tick": ("model", "state::time::a_voter", 0),
    "old-stamps-count": ("model", "state::time::s14", 0),
    "nodes-repeat": ("model", "state::nodes::s41", 0),
    "epochs-begin-again": ("model", "state::epochs", 0),
    "any-history": ("model", "state::forks::s39", 0),
    "no-version-floor": ("model", "state::orders::s59", 0),
    "one-voter-says-gone": ("rules", "liveness::tests", 0),
    "no-fair-share": ("mesh", "knock::limiter::tests", 0),
    "any-order": ("model", "state::orders", 0),
    "unfounded-snapshot": ("model", "state::snapshots", 0),
    "snapshot-rolls-back": ("model", "state::snapshots", 0),
    # What a signer takes over
    "unlinked-records": ("model", "state::verified::an_altered_record_is_refused", 0),
    "any-record-body": ("model", "state::verified::an_altered_record_is_refused", 0),
    "names-from-door": ("cli", "lies::a_lying_door_chooses_no_node", 0),
    "bundles-from-door": ("cli", "lies::a_lying_door_chooses_no_node", 0),
    "cluster-from-door": ("cli", "lies::a_lying_door_does_not_choose_what_an_export_says", 0),
    "lost-update": ("model", "state::fields::concurrent_changes_of_different_fields", 0),
    # After a theft
    "held-fails-open": ("model", "state::held_settings::held_options_fail_closed", 0),
    "revocations-expire": ("model", "state::revocations::a_late_removal_is_accepted_once", 0),
    "revocations-repeat": ("model", "state::revocations::a_late_removal_is_accepted_once", 0),
    "revocations-wait-in-line": ("relay", "revocations::a_removal_is_applied_before", 0),
    # What an executor accepts from its agent
    "older-intent-again": ("rules", "site::assignment::history::tests", 0),
    "omitted-field-resets": ("rules", "site::assignment::history::tests", 0),
    "backdated-intent": ("rules", "site::assignment::history::tests", 0),
    "any-healing-policy": ("rules", "site::assignment::history::tests", 0),
    "heal-control-plane": ("rules", "site::assignment::history::tests", 0),
    "any-member-address": ("rules", "site::assignment::history::tests", 0),
    "unsigned-member-address": ("rules", "site::assignment::history::tests", 0),
    # Who may use which route
    "routes-any-role": ("portal", "access::", 0),
    "routes-any-key": ("portal", "access::", 0),
    "link-is-local": ("portal", "access::", 0),
    "lines-for-all": ("portal", "access::", 0),
    "routes-without-rule": ("portal", "access::", 0),
    "registration-brings-its-log": ("relay", "rights::", 0),
    "registrations-repeat": ("relay", "rights::", 0),
    "login-by-first-site": ("relay", "rights::", 0),
    "highest-role-anywhere": ("relay", "rights::", 0),
    "any-key-removes-sites": ("relay", "rights::", 0),
    "org-keys-last": ("relay", "rights::", 0),
    # The fleet log and its people
    "unsigned-fleet-entry": ("model", "trust::fleet::log", 0),
    "any-short-entry": ("model", "fleet_orders::people::a_door", 0),
    "unlinked-fleet-entry": ("model", "trust::fleet::log", 0),
    "fleet-approval-repeats": ("model", "trust::fleet::log", 0),
    "one-fleet-owner-is-enough": ("model", "trust::fleet::log", 0),
    "fleet-people-count-early": ("model", "trust::fleet::site", 0),
    "fleet-lifts-limits": ("model", "trust::fleet::site", 0),
    "qb-follows-any-fleet-log": ("site", "fleet::cli::a_restored_relay_is_noticed_and_repaired", 0),
    "bootstrap-signs-all": ("rules", "fleet::bootstrap::tests", 0),
    "report-by-anybody": ("model", "attest::reports::only_a_voter_reports_for_a_site", 0),
    "fleet-reports-for-all": ("relay", "fleet_access::", 0),
    "fleet-log-for-strangers": ("relay", "fleet_access::", 0),
    "fleet-removal-waits-for-site": ("relay", "fleet_access::", 0),
    # Fleet orders and rollouts
    "any-part-proves-absence": ("model", "trust::fleet::derived", 0),
    "any-derived-action": ("model", "trust::fleet::derived", 0),
    "derived-for-any-site": ("model", "trust::fleet::derived", 0),
    "doors-take-derived": ("model", "trust::fleet::derived", 0),
    "older-fleet-step-again": ("rules", "site::assignment::history::tests", 0),
    "fleet-runs-while-behind": ("model", "state::fleet_orders::queue::a_dark_site_catches_up", 0),
    "fleet-ignores-waves": ("model", "state::fleet_orders::waves::a_wave_starts_only", 0),
    "fleet-silence-is-health": ("model", "state::fleet_orders::waves::a_wave_starts_only", 0),
    "fleet-any-result": ("model", "state::fleet_orders::waves::a_relay_cannot_forge", 0),
    "fleet-no-soak": ("model", "state::fleet_orders::waves::a_site_signs_after", 0),
    "fleet-authorizes-any-key": ("model", "state::fleet_orders::steps::machines_are_authorized", 0),
    # Permits
    "permits-ignore-failures": ("model", "state::permits::simulation", 0),
    "permits-restart-together": ("model", "state::permits::scenarios::voters_restart_one_at_a_time", 0),
    # Single sign-on
    "sso-any-key": ("model", "state::sso::tokens::claims_decide", 0),
    "sso-any-client": ("model", "state::sso::tokens::claims_decide", 0),
    "sso-never-expires": ("model", "state::sso::tokens::claims_decide", 0),
    "sso-any-signature": ("model", "state::sso::tokens::only_the_providers_key", 0),
    "sso-revoked-logins-sign": ("model", "state::sso::people::a_revocation_ends", 0),
    "sso-one-machine": ("model", "state::sso::keys::a_majority", 0),
}


def planted():
    """Every fault that the code names."""
    found = set()
    for folder in ("agent", "consensus", "mesh", "relay"):
        for path in sorted((ROOT / folder).rglob("*.rs")):
            found |= set(re.findall(r'\bplanted\("([a-z-]+)"\)', path.read_text(encoding="utf-8")))
    return found


def build():
    """The programs by their short names, each with the folder that it runs in."""
    command = "cargo test --locked --workspace --features lab --quiet --no-run --message-format=json-render-diagnostics".split()
    out = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if out.returncode != 0:
        sys.exit(f"mutants: {' '.join(command)} failed")
    made = {}
    for line in out.stdout.splitlines():
        message = json.loads(line) if line.startswith("{") else {}
        if message.get("executable"):
            folder = pathlib.Path(message["manifest_path"]).parent
            made[str(folder.relative_to(ROOT)), message["target"]["name"]] = (message["executable"], folder)
    return {name: made[crate, target] for name, (crate, target) in PROGRAMS.items()}


def run(built, test, seeds, fault):
    """Whether the test passes, and which test failed first."""
    env = {**os.environ, "RUST_BACKTRACE": "0", "QB_SIM_SEEDS": str(seeds or 1)}
    env.pop("QB_MUTANT", None)
    if fault:
        env["QB_MUTANT"] = fault
    try:
        out = subprocess.run([built[0], test], cwd=built[1], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                             text=True, errors="replace", timeout=LIMIT, check=False)
    except subprocess.TimeoutExpired:
        return False, f"no end within {LIMIT} s"
    if not re.search(r"^running [1-9]", out.stdout, re.M):
        sys.exit(f"mutants: there is no test {test}")
    failed = re.findall(r"^test (\S+) .*FAILED$", out.stdout, re.M) or re.findall(r"^    (\S+)$", out.stdout, re.M)
    return out.returncode == 0, failed[0] if failed else f"status {out.returncode}"


def main():
    wanted = sys.argv[1:] or list(FAULTS)
    unknown = planted() ^ set(FAULTS)
    if unknown or set(wanted) - set(FAULTS):
        sys.exit(f"mutants: planted or listed alone: {', '.join(sorted(unknown | (set(wanted) - set(FAULTS))))}")
    programs = build()
    for program, test in sorted({(FAULTS[f][0], FAULTS[f][1]) for f in wanted}):
        passes, failed = run(programs[program], test, 8, None)
        if not passes:
            sys.exit(f"mutants: {failed} fails without any fault")
    caught = 0
    for fault in wanted:
        program, test, seeds = FAULTS[fault]
        begun = time.monotonic()
        passes, failed = run(programs[program], test, seeds, fault)
        caught += not passes
        verdict = "SURVIVES" if passes else "caught by"
        print(f"{fault:28} {verdict} {test if passes else failed} ({time.monotonic() - begun:.1f} s)", flush=True)
    print(f"caught {caught}/{len(wanted)}")
    sys.exit(caught != len(wanted))


if __name__ == "__main__":
    main()
