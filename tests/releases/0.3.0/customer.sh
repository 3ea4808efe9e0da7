#!/bin/sh
# What a customer of qb 0.3.0 runs: approves a colleague's proposal, sets up single sign-on, and runs a site as part of a
# fleet. It works with every later version as it stands here: never change it.
#
#   qb and qb-relay are on the PATH, qb's configuration where QB_CONFIG says. The machines get the enrolment file when it
#   is there.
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
qb policy set --voters node-1 --yes

# Settings change field by field
qb node drain-policy --force --yes
qb node drain-policy --timeout 1h30m --yes
is "the drain policy" "$(qb node drain-policy -o json | of 'it["force"], it["timeout_s"]')" "(True, 5400)"

# A viewer proposes, an owner approves
qb key new vic --no-passphrase
qb admin add vic --role viewer --public-key="$(qb key export-public vic)" --yes
ends 7 qb --key vic node label node-2 team=shop --propose --yes
proposal=$(qb intent list -o json | of '[one["id"] for one in it if one["action"] == "proposal.open"][0]')
qb intent approve "$proposal" --yes
is "the labels" "$(qb node list -o json | of '[label for node in it for label in node["labels"]]')" "['team=shop']"

# Single sign-on with pinned keys, so that nobody contacts the provider
cat >"$dir/jwks.json" <<'JSON'
{"keys": [{"kty": "EC", "crv": "P-256", "kid": "one", "use": "sig",
  "x": "axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "y": "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}]}
JSON
qb sso set --issuer https://login.example --cli-client qb-cli --group ops:operator --keys "$dir/jwks.json" --yes
qb sso group add support --role viewer --yes
is "the roles" "$(qb sso show -o json | of '[group["role"] for group in it["provider"]["groups"]]')" "['operator', 'viewer']"
qb sso remove --confirm lyon

# A relay on this computer. Its port follows from the site's network, so that two sites can run at once.
port=$((18400 + $(echo "$SEED" | cut -d. -f3)))
relay=http://localhost:$port
qb-relay --open-registration --listen "127.0.0.1:$port" --url "$relay" --state "$dir/relay" >"$dir/relay.log" 2>&1 &
relay_pid=$!
trap 'kill "$relay_pid"; wait' EXIT
# Prints the relay's answer for a path, with a bearer token if one is given
get() {
    python3 -c 'import http.client, sys
relay = http.client.HTTPConnection("localhost", int(sys.argv[1]))
relay.request("GET", sys.argv[2], headers={"Authorization": "Bearer " + token for token in sys.argv[3:]})
print(relay.getresponse().read().decode())' "$port" "$@"
}
for _ in $(seq 300); do
    get /v1/login >"$dir/login.json" 2>/dev/null && break
    sleep 0.2
done

# A fleet
qb fleet create acme --relay "$relay" --relay-key="$(of 'it["server_key"]' <"$dir/login.json")" --admin mira --no-passphrase --yes
is "the sites that joined" "$(qb fleet join lyon --label region=south --yes -o json | of 'it["done"]')" "['lyon']"
qb key new jon --no-passphrase
qb fleet admin add jon --role operator --public-key="$(qb key export-public jon)" --sites region=south --wait=1m --yes
qb --key jon node label node-3 by=jon --yes
order=$(qb backup schedule --every 2h --sites region=south --wait=1m --yes -o json | of 'it["order"]')
is "the order" "$(qb fleet order show "$order" -o json | of '[(s["site"], s["state"]) for s in it["sites"]]')" "[('lyon', 'done')]"
is "the schedule" "$(qb backup schedule -o json | of 'it["schedule"]["every_minutes"]')" 120
is "the reported nodes" "$(qb fleet status -o json | of 'it["sites"][0]["report"]["node_count"]')" 3
is "the rows of nodes" "$(qb node list --all-sites -o csv | grep -c '^lyon,')" 3
token=$(qb relay org metrics-token acme -o json | of 'it["token"]')
get /v1/metrics "$token" >"$dir/metrics"
grep -q '^qb_.*site="lyon"' "$dir/metrics" || die "the metrics lack the site: $(cat "$dir/metrics")"
qb fleet admin remove jon --confirm jon --wait=1m
ends 3 qb --key jon node label node-3 by=nobody --yes
qb fleet audit --export "$dir/fleet.log"
qb fleet audit --file "$dir/fleet.log"

qb audit verify
echo "customer: done"
