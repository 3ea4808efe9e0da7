#!/bin/sh
# What a customer of qb 0.2.0 runs: keeps a small site in a file, tunes its alerts, has its backups copied to a share and
# proves one of them. It works with every later version as it stands here: never change it.
#
#   qb is on the PATH, its configuration where QB_CONFIG says. The machines get the enrolment file when it is there.
#   SEED   address where machines find one another     DOOR   socket of an agent     FILE   the enrolment file
set -eu
dir=$(dirname "$FILE")
export QB_NO_INPUT=1

die() { echo "customer: $*" >&2; exit 1; }
# An expression of Python about the JSON on stdin, which is called `it`
of() { python3 -c 'import json, sys; print(eval(sys.argv[1], {"it": json.load(sys.stdin)}))' "$1"; }
is() { [ "$2" = "$3" ] || die "$1 is '$2', not '$3'"; }
ends() {
    want=$1 code=0
    shift
    "$@" >"$dir/said" 2>&1 || code=$?
    [ "$code" = "$want" ] || die "'$*' ended with $code, not $want: $(cat "$dir/said")"
}
# Waits until an expression holds of all three nodes, each of which is called `node`
all_nodes() {
    for _ in $(seq 300); do
        [ -S "$DOOR" ] && [ "$(qb node list -o json | of "sum($1 for node in it)")" = 3 ] && return
        sleep 0.2
    done
    die "not all nodes have $1"
}

qb site create lyon --admin mira --no-passphrase --seed "$SEED" --add-door "unix:$DOOR" --enroll "$FILE"
all_nodes 'node["state"] == "waiting"'
qb node authorize --waiting --yes
all_nodes 'node["state"] == "pool" and node["report_age_ms"] is not None'
qb node rename node-3 spare --yes

# The site as a file
cat >"$dir/site.yaml" <<'YAML'
site: lyon
nodes:
  spare:
    labels: {team: shop}
YAML
ends 2 qb apply -f "$dir/site.yaml" --plan
plan=$(qb apply -f "$dir/site.yaml" --plan -o json | of 'it["digest"]')
qb apply -f "$dir/site.yaml" --yes --expect "$plan"
ends 0 qb apply -f "$dir/site.yaml" --plan
is "the exported label" "$(qb site export -o json | of 'it["nodes"]["spare"]["labels"]["team"]')" shop
echo 'site: paris' >"$dir/other.yaml"
ends 1 qb apply -f "$dir/other.yaml" --plan

# Alerts, healing and maintenance
qb alert threshold store-slow --warning 50 --yes
is "the threshold" "$(qb alert rules -o json | of '[r["warning"] for r in it["rules"] if r["rule"] == "store-slow"]')" "[50]"
qb alert silence --on spare --for 2h --reason "new disk" --yes
qb alert unsilence --on spare --yes
qb heal set --cordon-after 5m --yes
qb heal pause --yes
is "healing" "$(qb heal status -o json | of 'it["cordon_after_s"], it["paused"]')" "(300, True)"
qb node policy --window "sat,sun 2-5 Europe/Paris" --yes
is "the window" "$(qb node policy -o json | of 'it["window"]')" "sat,sun 2-5 Europe/Paris"
ends 3 qb node cordon spare --yes

# Backups
qb key new vault --kind recovery --no-passphrase
qb recovery set "$(qb key export-public vault)" --yes
qb backup schedule --every 15m --yes
is "the schedule" "$(qb backup schedule -o json | of 'it["schedule"]["every_minutes"]')" 15
mkdir "$dir/share"
qb backup target add nas "$dir/share" --yes
is "the targets" "$(qb backup target list -o json | of '[target["name"] for target in it]')" "['nas']"
qb backup fetch "$dir/share" lyon -o "$dir/lyon.backup"
is "the drill's nodes" "$(qb backup drill "$dir/lyon.backup" --with vault -o json | of 'it["nodes"]')" 3
ends 3 qb backup drill "$dir/lyon.backup" --with lyon

qb audit verify
echo "customer: done"
