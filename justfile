# `just` lists the recipes. They need sh, cargo, Node.js and python3; `.ci/setup` installs what else is missing.
#
# The list shows one line of comment for each recipe. A recipe of tests belongs to a suite in `.config/suites.ini`, and calls
# `.ci/cargo-test`, which fails where a filter selects nothing: `just test-scripts` checks both.

set shell := ["sh", "-euc"]

export RUST_BACKTRACE := env("RUST_BACKTRACE", "1")

# Everything, whatever is wanted of it: cargo compiles a library anew for each set of features that is asked for.
all := "--locked --workspace --features lab"
# The same for programs alone: one test among the targets gives the libraries the features that tests ask for.
programs := all + " --test arm"
# Rust tests at a time: one takes less than half a core on average.
threads := env("NEXTEST_TEST_THREADS", `echo $(($(getconf _NPROCESSORS_ONLN) + 3))`)

# For tests that mostly wait for periodic checks: hosts of the test build make those three times as often.
scaled := "QB_TIME_SCALE=" + env("QB_TIME_SCALE", "3")

_list:
    @just --list --unsorted

# Builds everything, tests too
[group('build and run')]
build: web
    cargo build {{ all }} --bins --tests --examples

# Builds the web portal's pages, which every program embeds. Nothing if none changed
[group('build and run')]
web:
    @.ci/web

# Builds the programs as packages ship them, for this machine only
[group('build and run')]
release: web
    cargo build --locked --profile dist -p qb-agent -p qb-exec -p qb-cli -p qb-relay --bins
    @ls -l target/dist/qb-agent target/dist/qb target/dist/qb-relay

# Programs that run on glibc 2.28 and newer, in target/portable; MACHINE is x86_64 or aarch64
[group('build and run')]
portable MACHINE="x86_64": web
    @.ci/setup zig
    @packaging/portable {{ MACHINE }}

# Packages of agent, relay and command line, deb and rpm, in target/packages; `just package x86_64` leaves arm64 out
[group('build and run')]
package *MACHINES="x86_64 aarch64": web
    @.ci/setup zig
    @for machine in {{ MACHINES }}; do packaging/portable "$machine"; done
    @packaging/packages {{ MACHINES }}

# Builds the packages and adds them to a signed folder for a web server or a relay; `just publish --help` has the options
[group('build and run')]
[positional-arguments]
publish *ARGS:
    @.ci/setup publish
    @packaging/publish "$@"

# Builds the manual as a searchable site in target/manual/site
[group('build and run')]
manual:
    @.ci/setup mdbook
    @packaging/manual

# With the internet: adds newer releases and add-ons to the catalogue, and compares all of it with its publishers
[group('build and run')]
renew-catalogue:
    python3 packaging/catalogue/renew.py --write

# Runs a site with relay and portal on this machine; --populated fills it; as root, --kubernetes runs real Kubernetes
[group('build and run')]
demo *ARGS: web
    cargo build {{ programs }} --bins
    @case " {{ ARGS }} " in *" --kubernetes "*) .ci/setup lab package zig kubernetes; .ci/packages;; esac
    target/debug/qb-demo {{ ARGS }}

# A laboratory of hosts with systemd on this machine, as root: just lab up -n 5; just lab --help
[group('build and run')]
[positional-arguments]
lab *ARGS:
    @cargo build {{ programs }} --quiet --bin qb-lab
    @target/debug/qb-lab "$@"

# Writes the generated pages of docs/ anew: what the programs say of themselves
[group('build and run')]
generate: build
    QB_BLESS=1 .ci/cargo-test {{ all }} --lib --test cli --test main --test portal --test site -- \
        is_what_the_table_says page_and_portal_say documents:: the_page_of_all_commands every_page_is_in_the_package \
        the_manual_lists_every_route
    cd relay/portal/web && npm run --silent types

# Formats all code
[group('build and run')]
fmt:
    cargo fmt --all

# Formats, and takes the lints' own corrections
[group('build and run')]
fix: fmt
    cargo clippy {{ all }} --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# Records in tests/releases what a release promises and stores; FOLDER has its packages. Run it in that release's sources
[group('build and run')]
record-release FOLDER: build
    @.ci/setup package postgres oidc
    target/debug/qb-surface "{{ FOLDER }}"

# Everything that CI asks of the text; edits nothing
[group('check')]
check: check-text clippy

# The same without clippy, which the test build runs itself
[group('check')]
check-text: check-fmt layers docs wording lint deny

# Formatting; edits nothing
[group('check')]
check-fmt:
    cargo fmt --all --check

# Lints of all code, tests too
[group('check')]
clippy:
    cargo clippy {{ all }} --all-targets -- -D warnings

# Which crate may know what, where the system is touched, the licence of every crate
[group('check')]
layers:
    python3 .ci/layers.py

# Links, paths, recipes and commands that documents name
[group('check')]
docs:
    @.ci/docs

# Refuses wording that only this project uses in messages, help and pages
[group('check')]
wording:
    @python3 .ci/messages.py --check

# Writes every message, finding, alert, event and help text to target/messages.txt, for proofreading
[group('check')]
messages:
    @python3 .ci/messages.py target/messages.txt

# Lints of shell, Python and TypeScript, for files that are newer than these lints
[group('check')]
lint:
    @.ci/lint

# Licences, bans and sources of dependencies; advisories where their database can be reached
[group('check')]
deny:
    .ci/deny

# What CI runs, as root: the laboratory needs that. Ends with a table of its suites
[group('check')]
ci:
    @.ci/run

# The tests to run before each commit
[group('test')]
test: test-pages test-rust test-loom test-golden test-catalogue test-publish test-scripts

# Every suite but the long ones that has not passed on this tree yet, then a table. SUITE... chooses some, --table only shows
[group('test')]
[positional-arguments]
test-all *ARGS:
    @. .ci/env; exec python3 .ci/suites.py "$@"

# The same for soaks, conformance, emulated machines and repeats on other versions
[group('test')]
[positional-arguments]
test-long *ARGS:
    @. .ci/env; exec python3 .ci/suites.py --level long "$@"

# The first step of these two: builds the programs that all suites share
[group('test')]
test-build:
    @.ci/setup zig
    @[ -f relay/portal/dist/index.html ] || .ci/first-build {{ all }} --bins --tests --examples
    just build

# The second step: makes packages of them
[group('test')]
test-packages: build
    @.ci/packages

# Types and tests of the portal's pages. Nothing if none changed
[group('test')]
test-pages:
    @.ci/web test

# Tests of every crate, of whole sites and of the pages in a real browser; FILTER chooses some, slow ones too: 'package(qb-mesh)'
[group('test')]
test-rust FILTER="default()": build
    @.ci/setup nextest browser package registry helm apiserver ssh oidc publish rest
    .ci/skips cargo nextest run {{ all }} --no-tests=fail --no-fail-fast --ignore-default-filter --test-threads={{ threads }} \
        -E '({{ FILTER }}) - test(/::as_root::/) - (package(qb-tests) & kind(test) - binary(site) - binary(browser))'

# The slow tests that `just test` leaves out; .config/nextest.toml names them
[group('test')]
test-slow: (test-rust "not default()")

# Makes a site and a fleet of this age, and runs ordinary tests on copies of them; .config/nextest.toml names the tests
[group('test')]
test-age AGE="10y": build
    @.ci/setup nextest browser
    history=$(target/debug/qb-age {{ AGE }}); \
        QB_AGE="$history" .ci/skips cargo nextest run {{ all }} --profile age --no-tests=fail --no-fail-fast

# Seeded versions of a chart go through Helm 3 and through qb, and the objects must be equal; SEEDS is one, or a range
[group('test')]
test-helm SEEDS="1-40": build
    @.ci/setup apiserver
    QB_HELM_SEEDS={{ SEEDS }} .ci/cargo-test {{ all }} --lib -- judge::seeded_versions --nocapture

# Every interleaving of the durable queue, checked by loom
[group('test')]
test-loom:
    CARGO_TARGET_DIR=target/loom RUSTFLAGS="--cfg loom" .ci/cargo-test --locked -p qb-queue --release --lib

# The signed formats in Python, against the vectors that the Rust tests pin
[group('test')]
test-golden:
    @.ci/setup python
    @py=python3; $py -c 'import cryptography' 2>/dev/null || py=target/venv/bin/python; \
        $py tests/golden/verify.py && $py -B tests/golden/passkeys.py

# What renews the catalogue of Kubernetes releases, against publishers on loopback
[group('test')]
test-catalogue:
    python3 -B -m unittest discover -s packaging/catalogue

# What writes the folder of `just publish`, on small packages
[group('test')]
test-publish:
    @.ci/setup publish
    python3 -B packaging/publishing/test_publish.py

# The scripts behind these recipes, and that every recipe of tests is in a suite of test-all
[group('test')]
test-scripts:
    python3 .ci/test_suites.py
    python3 -B .ci/test_messages.py
    python3 -B packaging/test_at_rest.py

# A whole site from founding to detach, checked, on the binaries that the tests use
[group('test')]
smoke: build
    target/debug/qb-smoke

# Every decoder under N seeded mutations of valid inputs, on any toolchain
[group('test')]
test-decoders N="100000":
    QB_FUZZ_RUNS={{ N }} .ci/cargo-test {{ all }} --test main -- decoders
    QB_FUZZ_RUNS={{ N }} .ci/cargo-test {{ all }} --lib -- fuzzing frame::

# Whole sites in one thread, one process for each seed. A seed that fails says how to repeat it
[group('test')]
simulate SEEDS="1000":
    QB_SIM_SEEDS={{ SEEDS }} .ci/cargo-test {{ all }} --lib --test main -- simulation::

# Random schedules of a hostile relay
[group('test')]
test-schedules SCHEDULES="10000":
    QB_RELAY_SCHEDULES={{ SCHEDULES }} .ci/cargo-test {{ all }} --test relay -- whatever_a_relay_does

# Every changing command and form behind a door that alters each field in turn; COMMANDS chooses some: 'cluster set,apply'
[group('test')]
test-lying-door COMMANDS="": build
    QB_LIES="${QB_LIES:-all}" QB_COMMANDS='{{ COMMANDS }}' .ci/cargo-test {{ all }} --test site -- lying_door --nocapture
    @[ -n '{{ COMMANDS }}' ] || { .ci/setup browser; QB_LIES=all .ci/cargo-test {{ all }} --test cli --test browser -- lying_door --nocapture; }

# Plants faults one at a time and asserts that a test catches each; ends with `caught N/M`
[group('test')]
mutants *NAMES: web
    @.ci/setup zig
    . .ci/env; python3 .ci/mutants.py {{ NAMES }}

# Builds an unoptimised agent for arm64
[group('test')]
build-arm: web
    @.ci/setup zig
    env -u RUSTC_WORKSPACE_WRAPPER QB_PACKAGES_FROM=debug packaging/portable aarch64 qb-agent qb-exec

# A site in which that agent runs under qemu
[group('test')]
test-arm: build build-arm
    @.ci/setup qemu
    .ci/cargo-test {{ all }} --test arm

# Checks `qb` for macOS, and builds it for Windows
[group('test')]
build-desktops: web
    .ci/desktops

# Sites on a network that is cut while they run, found by multicast, cloned: plain processes
[group('test as root')]
test-cuts: build
    @.ci/setup lab
    .ci/cargo-test {{ all }} --test cuts

# The executor's links, rules and mounts against the real kernel, in namespaces of their own
[group('test as root')]
test-kernel: build
    @.ci/setup lab network
    unshare --mount .ci/cargo-test {{ all }} --lib -- ::as_root::

# Kills, stops and cuts a site under load, and proves its history linearizable: just chaos --seconds 60 --seed 3
[group('test as root')]
[positional-arguments]
chaos *ARGS: build
    target/debug/qb-chaos "$@"

# Backups and alerts go to real servers, and a burnt site comes back; in a network of its own
[group('test as root')]
test-servers: build
    @.ci/setup servers
    unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test servers'

# Several instances of a relay over PostgreSQL; FILTER chooses some; in a network of their own
[group('test as root')]
test-instances FILTER="": build
    @.ci/setup postgres
    cargo build {{ all }} --test instances
    unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test instances -- {{ FILTER }} --nocapture'

# The relay as docs/guides/relay.md deploys it: over PostgreSQL, behind proxies, by ACME, in a container; in a network of its own
[group('test as root')]
test-relay: build
    @.ci/setup postgres relay
    QB_STORE=postgres unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test relay'
    unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test deployment -- --test-threads=1'

# 20 real and 2,000 played sites behind a compromised relay, and three shops; QB_REAL_SITES=3 QB_PLAYED_SITES=20 is the least
[group('test as root')]
test-fleet-sites FILTER="": build
    @.ci/setup postgres
    unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test fleet -- {{ FILTER }} --test-threads=1 --nocapture'

# The same with 3 real and 100 played sites
[group('test as root')]
test-small-fleet:
    QB_REAL_SITES=3 QB_PLAYED_SITES=100 just test-fleet-sites

# An administrator's day and single sign-on in Firefox and in WebKit; in a network of their own
[group('test as root')]
test-browsers: build
    @.ci/setup browsers oidc
    for name in firefox webkit; do QB_BROWSER=$name PATH="$PWD/target/gecko/bin:$PATH" unshare --net sh -euc \
        'ip link set lo up; exec xvfb-run -a -s "-screen 0 1600x1200x24" .ci/cargo-test {{ all }} --test browser -- a_day sso::'; done

# `qb` for Windows under wine; in a network of its own
[group('test as root')]
test-desktops: build build-desktops
    @.ci/setup wine
    unshare --net sh -euc 'ip link set lo up; exec .ci/cargo-test {{ all }} --test windows'

# This tree beside the releases in the folder QB_RELEASES; as root, hosts of the newest are upgraded, too
[group('test as root')]
test-releases: build
    @.ci/setup package browser
    @if [ -n "${QB_RELEASES:-}" ] && [ "$(id -u)" = 0 ]; then \
        .ci/setup lab zig; \
        .ci/packages; \
        target/debug/qb-lab prepare bookworm >/dev/null; \
    fi
    .ci/cargo-test {{ all }} --test mixed --test releases -- --nocapture

# The same with 0.1.0 and then 0.2.0 in place of the newest release
[group('test as root')]
test-older-releases:
    QB_PREVIOUS=0.1.0 just test-releases
    QB_PREVIOUS=0.2.0 just test-releases

# After a build, makes the root trees and fetches the releases of Kubernetes that CI's hosts need
[group('test as root')]
prepare-lab:
    @.ci/setup lab kubernetes
    target/debug/qb-lab prepare bookworm
    target/debug/qb-lab kubernetes --version v1.33.4
    target/debug/qb-lab kubernetes --version v1.34.3

# Tests of the laboratory and in it; makes root trees and packages the first time, which takes minutes
[group('test as root')]
test-lab: build
    @.ci/setup nextest lab package zig publish cloudinit
    @.ci/packages
    target/debug/qb-lab prepare bookworm bullseye trixie >/dev/null
    target/debug/qb-lab prepare bookworm --include libfaketime >/dev/null
    target/debug/qb-lab prepare bookworm --include systemd-timesyncd >/dev/null
    target/debug/qb-lab prepare bookworm --include dnf --include rpm --include zypper >/dev/null
    QB_BIN_DIR="$PWD/target/portable" .ci/skips cargo nextest run {{ all }} --no-tests=fail --test lab --no-fail-fast --test-threads=1

# Tests on real clusters; FILTER chooses some, CLUSTERS run at once; QB_KUBERNETES=v1.21.2,v1.22.4 chooses releases
[group('test real Kubernetes, as root')]
test-kubernetes FILTER="" CLUSTERS="1" TOOLS="servers browser publish oidc registry relay network": build
    @.ci/setup lab package zig kubernetes {{ TOOLS }}
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" .ci/cargo-test {{ all }} --test kubernetes --no-fail-fast -- {{ FILTER }} --test-threads={{ CLUSTERS }} --nocapture

# Three control plane nodes under load go through a reboot beside an upgrade, a power cut and a restore. QB_STAGES chooses some
[group('test real Kubernetes, as root')]
test-lifecycle: (test-kubernetes "lifecycle::" "1" "")

# `qb up`, a second machine, an add-on and `qb down`
[group('test real Kubernetes, as root')]
test-up: (test-kubernetes "one_command" "1" "")

# The tutorial from its first line to its last, and the commands of the other guides
[group('test real Kubernetes, as root')]
test-guides: (test-kubernetes "guides::" "1" "")

# Clusters behind a relay, from install to upgrade and leave, and under kills
[group('test real Kubernetes, as root')]
test-life: (test-kubernetes "lives_on_real_hosts in_spite_of_kills with_three_members")

# Small clusters: the install line, a slow machine, the demo, failover, and every test that no other recipe selects
[group('test real Kubernetes, as root')]
test-nodes: (test-kubernetes "--skip lifecycle:: --skip guides:: --skip one_command --skip lives_on_real_hosts --skip in_spite_of_kills --skip with_three_members --skip with_a_worker --skip all_events --skip a_fix_needs --skip is_administered --skip a_drain_evicts --skip add_ons --skip are_reported --skip printed_remedies --skip comes_back --skip conformance --skip from_etcd_3_5 --skip locked_out --skip ordinary_days --skip harm:: --skip power:: --skip moves:: --skip fencing:: --skip outlasts --skip in_waves --skip from_a_template --skip portal:: --skip four_ways --skip sso:: --skip company:: --skip hosts::like_")

# Blocked drains, deleted Nodes, edits by hand, add-ons that change hosts, and an upgrade. QB_STAGES chooses some
[group('test real Kubernetes, as root')]
test-days:
    {{ scaled }} just test-kubernetes ordinary_days

# Orders, changes by hand and obstacles in an order that SEED chooses: no object, record or request may be lost
[group('test real Kubernetes, as root')]
test-harm SEED="1" STEPS="12":
    {{ scaled }} QB_SEED={{ SEED }} QB_STEPS={{ STEPS }} just test-kubernetes harm::

# Each of three machines loses power, its cable, one direction, and is frozen. QB_STAGES=power QB_MACHINES=h1 is one loss
[group('test real Kubernetes, as root')]
test-power: (test-kubernetes "power::" "1" "")

# Fencing with a volume, a dead switch and stopped agents, and `qb node declare-off`. QB_STAGES chooses some
[group('test real Kubernetes, as root')]
test-fencing: (test-kubernetes "fencing::" "1" "")

# A cluster of four runs for MINUTES with all agents and executors frozen, crash-looping and stopped
[group('test real Kubernetes, as root')]
test-outage MINUTES="60":
    QB_PREVIOUS=0.2.0 QB_MINUTES={{ MINUTES }} just test-kubernetes outlasts

# Machines as people have them: nodes of a cluster survive each event, and take a fix of runc
[group('test real Kubernetes, as root')]
test-machines:
    {{ scaled }} just test-kubernetes "all_events a_fix_needs"

# Faults of a real cluster: each is reported while it lasts, and no longer. QB_FAULTS=frozen,DNS chooses some
[group('test real Kubernetes, as root')]
test-health:
    {{ scaled }} just test-kubernetes are_reported

# Damaged etcd members and other faults, each repaired by the command that qb prints
[group('test real Kubernetes, as root')]
test-remedies:
    {{ scaled }} just test-kubernetes printed_remedies

# The suites whose timers are scaled, with the timers that users have
[group('test real Kubernetes, as root')]
test-real-time:
    QB_TIME_SCALE=1 just test-machines test-health test-remedies test-days test-harm
    QB_TIME_SCALE=1 just test-hosts

# Grants, options, maintenance under load, power, healing and exports, on real clusters. QB_HOSTS=3 is shorter
[group('test real Kubernetes, as root')]
test-care: (test-kubernetes "is_administered a_drain_evicts")

# Add-ons on real clusters, and options that change under load. QB_ADDONS: see tests/lab/README.md
[group('test real Kubernetes, as root')]
test-addons: (test-kubernetes "add_ons")

# Two sites upgrade Kubernetes in waves, and one starts from a template
[group('test real Kubernetes, as root')]
test-fleet: (test-kubernetes "in_waves from_a_template")

# In a browser, from an empty relay to a cluster, an add-on, single sign-on, a backup, an upgrade and a restore
[group('test real Kubernetes, as root')]
test-portal: (test-kubernetes "portal::")

# One story by `qb`, in a browser, by curl and by `qb apply`; the sites must be equal. QB_STAGES=browser,curl chooses ways
[group('test real Kubernetes, as root')]
test-story: (test-kubernetes "four_ways" "1" "browser")

# People log in by single sign-on, and have the rights of their groups in a cluster
[group('test real Kubernetes, as root')]
test-sso: (test-kubernetes "sso::")

# Registries, charts, Secrets, groups of nodes, endpoints, and a cluster that is handed back to kubeadm; FILTER chooses one
[group('test real Kubernetes, as root')]
test-company FILTER="": (test-kubernetes "company::" + FILTER + " --skip rotation::")

# A cluster's life beside the firewalls, network managers and updaters of RHEL and of Ubuntu; KIND chooses: rhel, ubuntu
[group('test real Kubernetes, as root')]
test-hosts KIND="":
    {{ scaled }} just test-kubernetes hosts::like_{{ KIND }} 1 ""

# Machines get other addresses by DHCP: one, all, a swap, a power cut half way. QB_STAGES chooses some
[group('test real Kubernetes, as root')]
test-moves: (test-kubernetes "moves::" "1" "")

# A cluster's certificate authorities are replaced under load
[group('test real Kubernetes, as root')]
test-rotation: (test-kubernetes "rotation::")

# A site and a cluster come back from S3 on other machines, and a cluster from before its upgrade
[group('test real Kubernetes, as root')]
test-disaster: (test-kubernetes "comes_back")

# A cluster's short life on Debian 11 to 13, by deb and by rpm, with old and new releases of Kubernetes, containerd and etcd
[group('test real Kubernetes, as root')]
test-versions:
    just test-kubernetes with_a_worker
    QB_DEBIAN=bullseye QB_KUBERNETES=v1.21.2,v1.22.4 just test-kubernetes with_a_worker
    QB_DEBIAN=trixie QB_RPM=1 QB_KUBERNETES=v1.33.4,v1.34.3 just test-kubernetes with_a_worker

# The default release, Kubernetes 1.36 with etcd 3.6: `qb up`, a life, maintenance, repairs, health. QB_PROGRAMS: see tests/lab/README.md
[group('test real Kubernetes, as root')]
test-default-release:
    QB_KUBERNETES=v1.36.2,v1.36.3 QB_PREVIOUS=0.2.0 just test-kubernetes locked_out
    QB_KUBERNETES=v1.36.2,v1.36.3 just test-kubernetes "one_command lives_on_real_hosts is_administered a_drain_evicts all_events are_reported harm::kubelets"

# A cluster goes from etcd 3.5 to 3.6, with joiners and a restore between. Needs QB_PROGRAMS
[group('test real Kubernetes, as root')]
test-etcd: (test-kubernetes "from_etcd_3_5")

# Kubernetes' own conformance specs on two machines. Needs QB_PROGRAMS; QB_FOCUS chooses some
[group('test real Kubernetes, as root')]
test-conformance:
    QB_KUBERNETES=v1.36.2,v1.36.3 just test-kubernetes conformance

# Workers with a kernel of their own, under emulation: cgroups v2, AppArmor, SELinux, kernel updates, power cuts
[group('test real Kubernetes, as root')]
test-vm FILTER="": build
    @.ci/setup lab vm package zig kubernetes
    @# Under emulation, only optimised programs are fast enough.
    @QB_PACKAGES_FROM= .ci/packages
    QB_PACKAGES_FROM= QB_BIN_DIR="$PWD/target/portable" .ci/cargo-test {{ all }} --test vm --no-fail-fast -- {{ FILTER }} --test-threads=1 --nocapture

# Figures as JSON lines, on release binaries; also --builds, `site`, `leader`, `relay`, `fleet`, `portal`, `rest`, `growth`, `age`, `balancers`, `preflight`, `volumes`
[group('measure and search')]
[positional-arguments]
bench *ARGS: web
    @if [ "${1:-}" = balancers ]; then \
        ulimit -n 8192; \
        exec cargo run --locked --release -p qb-agent --example qb-balancers; \
    elif [ "${1:-}" = age ]; then \
        .ci/setup zig browser; \
        [ -n "${QB_BIN_DIR:-}" ] || cargo build --locked --release -p qb-agent -p qb-exec -p qb-cli -p qb-relay --bins; \
        (. .ci/env; just build >&2); \
        QB_BIN_DIR="${QB_BIN_DIR:-target/release}" exec target/debug/qb-bench "$@"; \
    elif [ "${1:-}" = preflight ]; then \
        .ci/setup bench; \
        cargo build --locked --release -p qb-exec --example qb-prober; \
        cargo build --locked --release -p qb-tests --bin qb-bench; \
        exec target/release/qb-bench "$@"; \
    fi; \
    cargo build --locked --release -p qb-agent -p qb-exec -p qb-cli -p qb-relay -p qb-tests --bins; \
    [ "${1:-}" != fleet ] || .ci/setup postgres browser; \
    [ "${1:-}" != volumes ] || .ci/setup restic; \
    case "${1:-}" in site | relay) .ci/setup bench;; leader | rest | growth) ;; *) exec target/release/qb-bench "$@";; esac; \
    cargo build --locked --release -p qb-agent --example qb-voter; \
    exec unshare --map-root-user --net sh -euc 'ip link set lo up; \
        [ "$1" != relay ] || echo 20000 65535 > /proc/sys/net/ipv4/ip_local_port_range || echo "With few local ports, the played sites connect slowly." >&2; \
        exec "$0" "$@"' target/release/qb-bench "$@"

# Figures of the packages and of bundles on hosts of the laboratory, as JSON lines, as root
[group('measure and search')]
bench-lab: build
    @.ci/setup lab package zig
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --lab
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --bundles

# Figures of real Kubernetes on hosts of the laboratory, as JSON lines, as root; a minute for each loss
[group('measure and search')]
bench-kubernetes RUNS="10": build
    @.ci/setup bench lab package zig kubernetes
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench release
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --kubernetes {{ RUNS }}

# What people wait for, beside scripts of kubeadm and kubectl, as root; over an hour, so choose: just bench-waits join reboot
[group('measure and search')]
[positional-arguments]
bench-waits *ARGS: build
    @.ci/setup bench lab package zig kubernetes
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench waits "$@"

# libFuzzer on one decoder, a file of fuzz/fuzz_targets; needs cargo-fuzz
[group('measure and search')]
fuzz TARGET *ARGS:
    QB_FUZZ_CORPUS="$PWD/fuzz/corpus" just test-decoders 0
    QB_FUZZ_SITE="$PWD/fuzz/corpus/snapshot/0" RUSTC_BOOTSTRAP=1 cargo fuzz run {{ TARGET }} -- {{ ARGS }}
