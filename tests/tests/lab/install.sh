#!/bin/sh
# What a host of the laboratory does in install.rs: PART MANAGER SERVER FINGERPRINT. Never run it on a machine that you keep.
# shellcheck disable=SC2016 # scripts of stubs
set -eu
part="$1" manager="$2" server="$3" fingerprint="$4"
cd /root

fail() { echo "FAILED: $*"; cat output; exit 1; }
# Everything that the script may change.
state() {
    find /etc/apt /etc/yum.repos.d /etc/zypp/repos.d /etc/pki /usr/local/bin /usr/bin/qb* -type f -exec md5sum {} + 2>/dev/null | sort
    find /tmp -maxdepth 1 -name 'tmp.*'
    if [ "$manager" = apt ]; then dpkg-query --show 'qb*' 2>/dev/null | awk 'NF > 1'; else rpm -qa | sort; fi
}
# installs ARGUMENT...: as the documents have it, through a pipe.
installs() { curl -fsSL "$server/qb/install.sh" | sh -s -- "$@" >output 2>&1 || fail "install.sh $*"; }
# refuses PATTERN ARGUMENT...: fails with this message, and changes nothing.
refuses() {
    pattern="$1" before="$(state)"
    shift
    if sh "${script:-install.sh}" "$@" >output 2>&1; then fail "it accepts $*"; fi
    grep -Eqi -- "$pattern" output || fail "$*: the message lacks '$pattern'"
    [ "$(state)" = "$before" ] || fail "$*: before: $before; after: $(state)"
}
runs() { [ "$(qb) $(qb-agent)" = "$1" ] || fail "the versions are not $1"; }
# stub NAME SCRIPT: a program that replaces the system's until `rm /usr/local/sbin/NAME`.
stub() { printf '#!/bin/sh\n%s\n' "$2" >"/usr/local/sbin/$1"; chmod +x "/usr/local/sbin/$1"; }

refusals() {
    curl -fsS -O "$server/qb/install.sh" -o other.sh "$server/other-key/install.sh"
    before="$(state)" size="$(wc -c <install.sh)"
    for length in $(seq 1 499 "$size") $(seq $((size - 30)) $((size - 2))); do
        head -c "$length" install.sh | sh >output 2>&1 || true
        if grep -q '^qb:' output; then fail "it runs although it was cut off after $length bytes"; fi
    done
    [ "$(state)" = "$before" ] || fail "a script that was cut off changed something"

    refuses 'no option' --force
    refuses 'needs a value' --url
    refuses 'not X.Y' --version latest
    refuses 'must begin with' --url "$server/a b"
    refuses 'Cannot download' --url "$server/nothing"
    refuses 'releases are: 7.9.0' --version 7.1
    refuses 'has no qb-relay' qb qb-relay
    refuses "signed by the key $fingerprint, not" --fingerprint 0123456789012345678901234567890123456789
    refuses 'signature .* is not valid' --url "$server/changed-index"
    refuses 'signature .* is not valid' --url "$server/other-key"
    refuses 'not the file that was signed' --url "$server/changed-package" --archive
    refuses 'signature|signed file' --url "$server/changed-entry"
    grep -q 'refuses the repository' output || fail "a changed entry point was not refused by $manager"
    refuses 'hash sum|checksum|digest' --url "$server/changed-list"
    refuses 'hash sum|checksum|digest' --url "$server/changed-package"
    stub uname 'case $1 in -m) echo riscv64 ;; *) echo Linux ;; esac'
    refuses 'this machine is riscv64'
    stub uname 'case $1 in -m) echo aarch64 ;; *) echo Linux ;; esac'
    refuses 'has no qb.*(arm64|aarch64)'
    stub uname 'case $1 in -m) echo arm64 ;; *) echo Darwin ;; esac'
    refuses 'has no qb-VERSION-darwin-arm64'
    rm /usr/local/sbin/uname
    stub getconf 'echo glibc 2.17'
    refuses 'needs glibc 2.28'
    rm /usr/local/sbin/getconf

    # The script is ended when the package manager has done its work.
    if [ "$manager" = apt ]; then program=apt-get; else program="$manager"; fi
    stub "$program" "/usr/bin/$program \"\$@\" || exit; case \" \$* \" in *' install '*) kill \$PPID ;; esac"
    refuses 'set back'
    rm "/usr/local/sbin/$program"
}

first() {
    useradd --create-home user
    if su user -c sh <install.sh >output 2>&1; then fail "it needs no root"; fi
    grep -q 'needs root' output || fail "it does not ask for root"
    su - user -c 'sh -s -- --archive' <install.sh >output 2>&1 || fail "the archive"
    [ "$(/home/user/.local/bin/qb)" = 7.9.0 ] || fail "the archive's program"

    installs --fingerprint "$(echo "$fingerprint" | tr A-F a-f | sed 's/..../& /g')" &
    installs
    wait $!
    runs '7.9.0 7.9.0'
    before="$(state)"
    installs
    [ "$(state)" = "$before" ] || fail "a second run changed something"
    refuses 'refuses the repository' --url "$server/changed-entry"
    script=other.sh
    refuses "has qb from the key $fingerprint" --url "$server/other-key"
}

later() {
    installs
    runs '7.9.0 7.9.0'
    # The system's own update brings the patch release, and not the next minor one.
    case "$manager" in
        apt) apt-get -q update && apt-get -qy upgrade ;;
        dnf) dnf -y upgrade --refresh ;;
        zypper) zypper -n refresh && zypper -n update ;;
    esac >output 2>&1 || fail "the system's update"
    runs '7.9.1 7.9.1'
    refuses 'qb-agent 7.9.1 is installed, and all' --version 7.10 qb
    installs --version 7.10
    runs '7.10.0 7.10.0'
    refuses 'newer than 7.9.0' --version 7.9.0
    installs --prefix /opt/new
    installs --prefix /opt/old --version 7.9.0
    [ "$(/opt/new/bin/qb) $(/opt/old/bin/qb)" = '7.10.0 7.9.0' ] || fail "the archives' versions"
}

case "$part" in refusals) refusals ;; first) first ;; later) later ;; *) exit 2 ;; esac
