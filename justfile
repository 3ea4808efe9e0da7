# `just` lists the recipes. They need sh, cargo and python3; `.ci/setup` installs what is missing,
# and the recipes that build programs ask it for Node.js.

set shell := ["sh", "-euc"]

export RUST_BACKTRACE := env("RUST_BACKTRACE", "1")

# Everything, whatever is wanted of it: cargo compiles a library anew for each set of features that is asked for.
all := "--locked --workspace --features qb-tests/lab"

_list:
    @just --list --unsorted

# Builds qb and runs a whole site with its relay and portal on this machine; --populated fills it. As root,
# --kubernetes runs real Kubernetes on three hosts of the laboratory
demo *ARGS: web
    cargo build --locked -p qb-agent -p qb-exec -p qb-cli -p qb-relay -p qb-tests -p qb-package --bins
    @case " {{ ARGS }} " in *" --kubernetes "*) .ci/setup lab package zig kubernetes; .ci/packages;; esac
    target/debug/qb-demo {{ ARGS }}

# All tests: pages, Rust, the queue's loom model, the golden vectors in a second language, the catalogue's renewal
test: test-pages test-rust test-loom test-golden test-catalogue

# Types and tests of the portal's pages. Nothing if none changed
test-pages:
    @.ci/web test

# Tests of every crate, of whole sites and of the pages in a real browser; FILTER chooses some: 'package(qb-mesh)'
test-rust FILTER="all()": build
    @.ci/setup browser package registry
    @if command -v cargo-nextest >/dev/null; then \
        cargo nextest run {{ all }} --no-fail-fast -E '({{ FILTER }}) - (binary(arm) | binary(windows) | binary(servers) | binary(lab) | binary(cuts) | binary(kubernetes) | binary(mixed) | binary(releases))'; \
    else \
        cargo test --locked --workspace --all-targets --no-fail-fast; \
    fi

# Every interleaving of the durable queue, checked by loom
test-loom:
    CARGO_TARGET_DIR=target/loom RUSTFLAGS="--cfg loom" cargo test --locked -p qb-queue --release --lib

# Whole sites in one thread, one process for each seed; a seed that fails tells how it is run alone
simulate SEEDS="1000":
    QB_SIM_SEEDS={{ SEEDS }} cargo test --locked -p qb-consensus --lib simulation

# Plants faults one at a time and asserts that a test catches each; ends with `caught N/M`
mutants *NAMES:
    python3 .ci/mutants.py {{ NAMES }}

# Every decoder under N seeded mutations of valid inputs, on any toolchain
test-decoders N="100000":
    QB_FUZZ_RUNS={{ N }} cargo test --locked -p qb-model --test main decoders
    QB_FUZZ_RUNS={{ N }} cargo test --locked -p qb-consensus --lib fuzzing
    QB_FUZZ_RUNS={{ N }} cargo test --locked -p qb-mesh --lib frame

# libFuzzer on one decoder, a file of fuzz/fuzz_targets; needs a nightly toolchain and cargo-fuzz
fuzz TARGET *ARGS:
    QB_FUZZ_CORPUS="$PWD/fuzz/corpus" just test-decoders 0
    QB_FUZZ_SITE="$PWD/fuzz/corpus/snapshot/0" cargo +nightly fuzz run {{ TARGET }} -- {{ ARGS }}

# The signed formats in Python, against the vectors that the Rust tests pin
test-golden:
    @.ci/setup python
    @py=python3; $py -c 'import cryptography' 2>/dev/null || py=target/venv/bin/python; \
        $py tests/golden/verify.py

# What renews the catalogue of Kubernetes releases, against publishers on loopback
test-catalogue:
    python3 packaging/catalogue/test_renew.py

# A whole site from founding to detach, checked, on the binaries that the tests use
smoke: build
    target/debug/qb-smoke

# A laboratory of hosts with systemd on this machine, as root: just lab up -n 5; just lab --help
[positional-arguments]
lab *ARGS:
    @cargo build --locked --quiet -p qb-tests --bin qb-lab
    @target/debug/qb-lab "$@"

# Tests of the laboratory and in it, as root; makes root trees and packages the first time, which takes minutes
test-lab: build
    @.ci/setup lab package zig
    @.ci/packages
    target/debug/qb-lab prepare bookworm bullseye trixie >/dev/null
    target/debug/qb-lab prepare bookworm --include libfaketime >/dev/null
    @if command -v cargo-nextest >/dev/null; then \
        QB_BIN_DIR="$PWD/target/portable" cargo nextest run {{ all }} --test lab --no-fail-fast; \
    else \
        QB_BIN_DIR="$PWD/target/portable" cargo test {{ all }} --test lab --no-fail-fast -- --test-threads=1; \
    fi

# Sites on a network that is cut while they run, found by multicast, cloned: plain processes, as root
test-cuts: build
    cargo test {{ all }} --test cuts

# A site in which an agent for arm64 runs under qemu
test-arm: build
    @.ci/setup zig qemu
    env -u RUSTC_WORKSPACE_WRAPPER QB_PACKAGES_FROM=debug packaging/portable aarch64 qb-agent qb-exec
    cargo test {{ all }} --test arm

# `qb` is checked for macOS, built for Windows and used under wine. As root, in a network of its own
test-desktops: build
    @.ci/setup wine
    .ci/desktops
    unshare --net sh -euc 'ip link set lo up; exec cargo test {{ all }} --test windows'

# An administrator's day in Firefox and in WebKit. As root, in a network of their own
test-browsers: build
    @.ci/setup browsers
    for name in firefox webkit; do QB_BROWSER=$name PATH="$PWD/target/gecko/bin:$PATH" unshare --net sh -euc \
        'ip link set lo up; exec xvfb-run -a -s "-screen 0 1600x1200x24" cargo test {{ all }} --test browser a_day'; done

# Backups and alerts go to real servers, and a burnt site comes back. As root, in a network of its own
test-servers: build
    @.ci/setup servers
    unshare --net sh -euc 'ip link set lo up; exec cargo test {{ all }} --test servers'

# Several instances of a relay over PostgreSQL; FILTER chooses some. As root, in a network of their own
test-instances FILTER="": build
    @.ci/setup postgres
    cargo test {{ all }} --test instances --no-run
    unshare --net sh -euc 'ip link set lo up; exec cargo test {{ all }} --test instances -- {{ FILTER }} --nocapture'

# The relay as docs/relay.md deploys it: over PostgreSQL, behind proxies, by ACME, in a container. As root, in a network of its own
test-relay: test-instances
    @.ci/setup relay
    QB_STORE=postgres unshare --net sh -euc 'ip link set lo up; exec cargo test {{ all }} --test relay'
    unshare --net sh -euc 'ip link set lo up; exec cargo test {{ all }} --test deployment -- --test-threads=1'

# This tree beside the releases in the folder QB_RELEASES, in one site; as root, their hosts are upgraded, too
test-releases: build
    @.ci/setup package browser
    @if [ -n "${QB_RELEASES:-}" ] && [ "$(id -u)" = 0 ]; then \
        .ci/setup lab zig; \
        .ci/packages; \
        target/debug/qb-lab prepare bookworm >/dev/null; \
    fi
    cargo test {{ all }} --test mixed --test releases -- --nocapture

# Kills, stops and cuts a site under load, and proves its history linearizable, as root: just chaos --seconds 60 --seed 3
[positional-arguments]
chaos *ARGS: build
    target/debug/qb-chaos "$@"

# A real cluster's whole life in the laboratory, as root; QB_KUBERNETES=v1.21.2,v1.22.4 begins and ends with others.
# FILTER chooses some: `one_command` is `qb up`. CLUSTERS run at once
test-kubernetes FILTER="" CLUSTERS="1": build
    @.ci/setup lab package zig kubernetes servers browser
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" cargo test {{ all }} --test kubernetes --no-fail-fast -- {{ FILTER }} --test-threads={{ CLUSTERS }} --nocapture

# Machines as people have them: preflight names each condition, and nodes of a cluster survive each event. As root
test-machines: (test-kubernetes "all_events")
    QB_BIN_DIR="$PWD/target/portable" cargo test {{ all }} --test lab each_fault_is_named -- --nocapture

# A cluster's short life on Debian 11 and 13, by deb and by rpm, with old and new releases of Kubernetes, containerd and etcd. As root
test-versions:
    QB_DEBIAN=bullseye QB_KUBERNETES=v1.21.2,v1.22.4 just test-kubernetes with_a_worker
    QB_DEBIAN=trixie QB_RPM=1 QB_KUBERNETES=v1.33.4,v1.34.3 just test-kubernetes with_a_worker

# Grants, options, maintenance under load, power, healing and exports, on real clusters. As root; QB_HOSTS=3 is shorter
test-care:
    @.ci/setup relay
    just test-kubernetes is_cared_for

# Add-ons on real clusters, and options that change under load. As root; QB_ADDONS: see tests/lab/README.md
test-addons:
    @.ci/setup network
    just test-kubernetes add_ons

# Faults of a real cluster: each is told while it lasts, and no longer. As root; QB_FAULTS=frozen,DNS chooses some
test-health: (test-kubernetes "are_told")

# A site and a cluster come back from S3 on other machines, and a cluster from before its upgrade. As root
test-disaster: test-servers (test-kubernetes "comes_back")

# Figures of the packages and of bundles on hosts of the laboratory, as JSON lines, as root
bench-lab: build
    @.ci/setup lab package zig
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --lab
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --bundles

# Figures of real Kubernetes on hosts of the laboratory, as JSON lines, as root; a minute for each loss
bench-kubernetes RUNS="10": build
    @.ci/setup bench lab package zig kubernetes
    @.ci/packages
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench release
    QB_BIN_DIR="$PWD/target/portable" target/debug/qb-bench --kubernetes {{ RUNS }}

# Figures as JSON lines, on release binaries; --builds measures builds, too; `site` compares consensus with etcd,
# `relay` a relay with nats-server, `preflight`, as root, a hundred nodes with nmap; also `rest`, `growth`, `balancers`
[positional-arguments]
bench *ARGS: web
    @if [ "${1:-}" = balancers ]; then \
        ulimit -n 8192; \
        exec cargo run --locked --release -p qb-agent --example qb-balancers; \
    elif [ "${1:-}" = preflight ]; then \
        .ci/setup bench; \
        cargo build --locked --release -p qb-exec --example qb-prober; \
        cargo build --locked --release -p qb-tests --bin qb-bench; \
        exec target/release/qb-bench "$@"; \
    fi; \
    cargo build --locked --release -p qb-agent -p qb-exec -p qb-cli -p qb-relay -p qb-tests --bins; \
    case "${1:-}" in site | relay) .ci/setup bench;; rest | growth) ;; *) exec target/release/qb-bench "$@";; esac; \
    cargo build --locked --release -p qb-agent --example qb-voter; \
    exec unshare --map-root-user --net sh -euc 'ip link set lo up; exec "$0" "$@"' target/release/qb-bench "$@"

# Everything that CI asks of the text; edits nothing
check: check-fmt layers docs lint deny clippy

# Formatting; edits nothing
check-fmt:
    cargo fmt --all --check

# Lints of all code, tests too
clippy:
    cargo clippy {{ all }} --all-targets -- -D warnings

# Which crate may know what, where the system is touched, the licence of every crate
layers:
    python3 .ci/layers.py

# Links, paths, recipes and commands that documents name
docs:
    @.ci/docs

# Lints of shell, Python and TypeScript, for files that are newer than these lints
lint:
    @.ci/lint

# Licences, bans and sources of dependencies; advisories where their database can be reached
deny:
    .ci/deny

# Builds the web portal's pages, which every program embeds. Nothing if none changed
web:
    @.ci/web

# Writes the generated pages of docs/ anew: what the programs say of themselves
generate: build
    QB_BLESS=1 cargo test {{ all }} --lib --test main --test portal --test site -- \
        is_what_the_table_says page_and_portal_say documents:: the_page_of_all_commands
    cd relay/portal/web && npm run --silent types

# Formats all code
fmt:
    cargo fmt --all

# Formats, and takes the lints' own corrections
fix: fmt
    cargo clippy {{ all }} --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# Writes down what programs of customers rely on in a release, in tests/releases; FOLDER has its packages
record-release FOLDER: build
    @.ci/setup package
    target/debug/qb-surface "{{ FOLDER }}"

# What CI runs, as root: the laboratory needs that. Ends with the ten steps that took longest
ci:
    @.ci/run

# Builds everything, tests too
build: web
    cargo build {{ all }} --all-targets

# Builds the programs as packages ship them, for this machine only
release: web
    cargo build --locked --profile dist -p qb-agent -p qb-exec -p qb-cli -p qb-relay --bins
    @ls -l target/dist/qb-agent target/dist/qb target/dist/qb-relay

# Programs that run on glibc 2.28 and newer, in target/portable; MACHINE is x86_64 or aarch64
portable MACHINE="x86_64": web
    @.ci/setup zig
    @packaging/portable {{ MACHINE }}

# Packages of agent, relay and command line, deb and rpm, in target/packages; `just package x86_64` leaves arm64 out
package *MACHINES="x86_64 aarch64": web
    @.ci/setup zig
    @for machine in {{ MACHINES }}; do packaging/portable "$machine"; done
    @packaging/packages {{ MACHINES }}
