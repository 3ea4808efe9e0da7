#!/bin/sh
# Installs qb from a folder that `just publish` made; `sh install.sh --help` has the options.
#
# The key that signs the folder is part of this script and is never downloaded. Whoever has the right script can
# therefore use any server or mirror: it can withhold releases, but not change them.
#
# The braces make the shell read everything before it runs anything, so a download that is cut off does nothing.
{
set -eu

# `just publish` fills these in.
url='@URL@'
key='@KEY@'

usage() {
    cat <<USAGE
Usage: sh install.sh [OPTION...] [PACKAGE...]

Adds qb's signed repository to apt, dnf or zypper, and installs packages: qb, qb-agent, qb-relay.
The default is qb and qb-agent. Installed packages keep their version unless --version is given.
Where there is no such package manager, as on macOS, it installs the program qb from an archive.

  --url URL            the published folder, on a web server or a relay; default: ${url:-none}
  --version VERSION    install or upgrade to X.Y.Z, or to the newest X.Y; default: the newest
  --fingerprint HEX    stop unless the key with this fingerprint signed the folder
  --archive            install only the program qb, from an archive
  --prefix DIR         the same, as DIR/bin/qb; default: /usr/local for root, else ~/.local
USAGE
}

say() { printf 'qb: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
misused() { say "$* See: sh install.sh --help"; exit 2; }
has() { command -v "$1" >/dev/null 2>&1; }
matches() { [ "$(printf '%s\n' "$1" | grep -Ex "$2")" = "$1" ] && [ "$(printf '%s' "$1" | wc -l)" -eq 0 ] && [ -n "$1" ]; }
newest() { sort -t. -k1,1n -k2,2n -k3,3n | tail -n 1; }

parse_arguments() {
    wanted='' pinned='' archive='' prefix='' packages=''
    while [ $# -gt 0 ]; do
        option="$1"
        shift
        case "$option" in
            -h | --help) usage; exit 0 ;;
            --archive) archive=yes; continue ;;
            qb | qb-agent | qb-relay) packages="$packages $option"; continue ;;
            --url=* | --version=* | --fingerprint=* | --prefix=*) value="${option#*=}" option="${option%%=*}" ;;
            --url | --version | --fingerprint | --prefix) value="${1:-}"; [ $# = 0 ] || shift ;;
            *) misused "There is no option or package '$option'." ;;
        esac
        [ -n "$value" ] || misused "$option needs a value."
        case "$option" in
            --url) url="$value" ;;
            --version)
                wanted="${value#v}"
                matches "$wanted" '[0-9]+\.[0-9]+(\.[0-9]+)?' || misused "The version '$value' is not X.Y or X.Y.Z."
                ;;
            --fingerprint)
                pinned="$(printf '%s' "$value" | tr -d ' ' | tr a-f A-F)"
                matches "$pinned" '[0-9A-F]{40}' || misused "A fingerprint has 40 hexadecimal digits; '$value' has not."
                ;;
            --prefix) prefix="$value" archive=yes ;;
        esac
    done
    case "$key" in -----BEGIN*) ;; *) die "This is the template, without a key. Use the install.sh that 'just publish' writes." ;; esac
    url="${url%/}"
    [ -n "$url" ] || misused "This script has no default address: give that of its folder with --url URL."
    matches "$url" '(https?|file)://[][A-Za-z0-9._~:/%+-]+' \
        || misused "The address must begin with https://, http:// or file://, and have no user, query or blank."
}

# Sets system, arch (as Debian names it), machine (as rpm does) and manager, which is empty for an archive.
detect_system() {
    case "$(uname -s)" in
        Linux) system=linux ;;
        Darwin) system=darwin ;;
        *) die "This script is for Linux and macOS, not $(uname -s). Archives for other systems are below $url/releases/." ;;
    esac
    case "$(uname -m)" in
        x86_64 | amd64) arch=amd64 machine=x86_64 ;;
        aarch64 | arm64) arch=arm64 machine=aarch64 ;;
        *) die "qb runs on x86-64 and arm64, and this machine is $(uname -m)." ;;
    esac
    manager=''
    if [ "$system" = linux ]; then
        glibc="$(getconf GNU_LIBC_VERSION 2>/dev/null | sed 's/^glibc //')"
        [ "$(printf '%s\n' 2.28 "$glibc" | newest)" = "$glibc" ] \
            || die "qb needs glibc 2.28 or newer, and this system has ${glibc:-another C library}."
        # A system may have another family's package manager as a tool. Its own is the one that has packages installed.
        if [ -n "$archive" ]; then :
        elif has apt-get && dpkg-query --status dpkg >/dev/null 2>&1; then manager=apt
        elif has zypper && { ! has dnf || grep -qi '^ID.*suse' /etc/os-release; }; then manager=zypper
        elif has dnf; then manager=dnf
        fi
    fi
    if [ -z "$manager" ]; then
        case "$packages" in
            *qb-*) die "qb-agent and qb-relay are installed by apt, dnf or zypper only; an archive has just qb." ;;
        esac
    elif [ "$(id -u)" != 0 ]; then
        die "Installing packages needs root: run this with sudo. For the command line alone, without root, add --archive."
    fi
}

# download PATH FILE
download() {
    if has curl; then
        curl -fsSL --connect-timeout 30 --speed-limit 1 --speed-time 120 -o "$2" "$url/$1"
    elif has wget; then
        wget -q -T 120 -t 1 -O "$2" "$url/$1"
    else
        die "Neither curl nor wget is installed: install one of them."
    fi || die "Cannot download $url/$1. Check the address and the network."
}

# Writes the signed list of all files and their digests to $work/index, and sets signer to the key's fingerprint.
fetch_index() {
    printf '%s\n' "$key" >"$work/qb.asc"
    sed -e '1,/^$/d' -e '/^[=-]/d' "$work/qb.asc" | base64 -d >"$work/qb.gpg"
    download index.asc "$work/index.asc"
    if has gpgv; then
        gpgv --homedir "$work" --keyring "$work/qb.gpg" --status-fd 1 --output "$work/index" "$work/index.asc" \
            >"$work/status" 2>"$work/log" && signer="$(awk '$2 == "VALIDSIG" { print $NF }' "$work/status")"
    elif has sqv; then
        signer="$(sqv --keyring "$work/qb.gpg" --cleartext --output "$work/index" "$work/index.asc" 2>"$work/log")"
    else
        die "Checking the signature needs gpgv or sqv: install GnuPG (on macOS: brew install gnupg)."
    fi || {
        cat "$work/log" >&2
        die "The signature of $url/index.asc is not valid for the key in this script. Check the address and this machine's clock."
    }
    [ -z "$pinned" ] || [ "$pinned" = "$signer" ] \
        || die "$url is signed by the key $signer, not by $pinned. Check the address and the fingerprint."
    say "$url is signed by the key $signer."
}

# choose_version SERIES FILE: sets version to the newest in X.Y, X.Y.Z or (empty) any that has FILE, in which %s is the version.
choose_version() {
    version="$(awk -v series="$1" -v file="$2" '
        split($2, part, "/") == 3 && part[1] == "releases" && part[3] == sprintf(file, part[2]) &&
            (series == "" || index(part[2] ".", series ".") == 1) { print part[2] }' "$work/index" | newest)"
    [ -n "$version" ] && return 0
    published="$(awk 'split($2, part, "/") == 3 && part[3] == "SHA256SUMS" { printf " %s", part[2] }' "$work/index")"
    die "$url has no $(printf '%s' "$2" | sed "s/%s/${1:-VERSION}/"). Its releases are:$published. Choose one with --version, or another --url."
}

install_archive() {
    choose_version "$wanted" "qb-%s-$system-$arch.tar.gz"
    name="qb-$version-$system-$arch"
    path="releases/$version/$name.tar.gz"
    download "$path" "$work/archive"
    if has sha256sum; then digest="$(sha256sum <"$work/archive")"; else digest="$(shasum -a 256 <"$work/archive")"; fi
    grep -qxF "${digest%% *}  $path" "$work/index" || die "$url/$path is not the file that was signed. Use another server."
    tar -xzf "$work/archive" -C "$work" "$name/qb"
    if [ -n "$prefix" ]; then :; elif [ "$(id -u)" = 0 ]; then prefix=/usr/local; else prefix="$HOME/.local"; fi
    { mkdir -p "$prefix/bin" && partial="$(mktemp "$prefix/bin/.qb.XXXXXX")"; } \
        || die "Cannot write to $prefix/bin: choose another folder with --prefix."
    cat "$work/$name/qb" >"$partial"
    chmod 755 "$partial"
    "$partial" --version >/dev/null || die "The program in $name.tar.gz does not run on this machine."
    [ ! -d "$prefix/bin/qb" ] || die "$prefix/bin/qb is a folder: choose another place with --prefix."
    mv -f "$partial" "$prefix/bin/qb"
    finished=yes
    say "Installed qb $version as $prefix/bin/qb."
    case ":$user_path:" in *":$prefix/bin:"*) ;; *) say "Add $prefix/bin to your PATH." ;; esac
}

# Prints a package's state and version, such as "installed 0.3.0" or "unpacked 0.3.0"; nothing if it is absent.
package_state() {
    if [ "$manager" = apt ]; then
        dpkg-query --show --showformat '${db:Status-Status} ${Version}\n' "$1" 2>/dev/null \
            | sed -e '/^not-installed/d' -e '/^config-files/d' -e 's/-[0-9]*$//'
    else
        rpm --query --queryformat 'installed %{VERSION}\n' "$1" 2>/dev/null | grep '^installed' | tail -n 1
    fi
}

# Sets packages, version, pending (the packages to install or upgrade) and absent (those that are new here).
plan_packages() {
    present='' series="$wanted"
    for name in qb qb-relay qb-agent; do
        state="$(package_state "$name")"
        [ -n "$state" ] || continue
        present="$present $name"
        # A site runs at most two neighbouring minor releases, so a machine changes its own only when told to.
        [ -n "$wanted" ] || series="$(echo "${state#* }" | cut -d. -f1,2)"
    done
    if [ -z "$packages" ] && [ -n "$wanted" ]; then packages="$present"; fi
    packages="${packages:- qb qb-agent}"
    pending='' absent=''
    for name in $packages; do
        if [ "$manager" = apt ]; then file="${name}_%s-1_$arch.deb"; else file="$name-%s-1.$machine.rpm"; fi
        choose_version "$series" "$file"
        series="$version"
        state="$(package_state "$name")"
        if [ -z "$state" ]; then
            absent="$absent $name"
        elif [ "$state" = "installed $version" ] || { [ -z "$wanted" ] && [ "${state% *}" = installed ]; }; then
            say "$name ${state#* } is installed already."
            [ "$(printf '%s\n' "${state#* }" "$version" | newest)" = "${state#* }" ] || say "To upgrade it, add: --version $version"
            continue
        elif [ "$(printf '%s\n' "${state#* }" "$version" | newest)" != "$version" ]; then
            die "$name ${state#* } is installed, which is newer than $version. To go back, use the package manager."
        fi
        pending="$pending $name"
    done
    # All packages share one repository: the system's next update would take the others to this minor release, too.
    for name in $present; do
        case "$packages " in *" $name "*) continue ;; esac
        state="$(package_state "$name")"
        [ -z "$wanted" ] || [ "$(echo "${state#* }" | cut -d. -f1,2)" = "${version%.*}" ] \
            || die "$name ${state#* } is installed, and all packages follow one minor release. Name it too, or get only qb $version with --archive."
    done
}

# write_file PATH: replaces the file by standard input in one step, and records how to undo that.
write_file() {
    mkdir -p "${1%/*}" "$work/before${1%/*}"
    [ ! -e "$1" ] || cp -p "$1" "$work/before$1"
    echo "$1" >>"$work/written"
    cat >"$1.tmp"
    mv -f "$1.tmp" "$1"
}

add_repository() {
    series="${version%.*}"
    case "$manager" in
        apt) source_file=/etc/apt/sources.list.d/qb.sources key_file=/etc/apt/keyrings/qb.asc ;;
        dnf) source_file=/etc/yum.repos.d/qb.repo key_file=/etc/pki/rpm-gpg/RPM-GPG-KEY-qb ;;
        zypper) source_file=/etc/zypp/repos.d/qb.repo key_file=/etc/pki/rpm-gpg/RPM-GPG-KEY-qb ;;
    esac
    trusted="$(sed -n 's/^# Signing key: //p' "$source_file" 2>/dev/null || true)"
    [ -z "$trusted" ] || [ "$trusted" = "$signer" ] || [ -n "$pinned" ] \
        || die "This machine has qb from the key $trusted, not $signer. If the key is meant to change, name the new one with --fingerprint."
    write_file "$key_file" <"$work/qb.asc"
    {
        echo "# Signing key: $signer"
        if [ "$manager" = apt ]; then
            printf '%s\n' 'Types: deb' "URIs: $url" "Suites: $series" 'Components: main' "Architectures: $arch" "Signed-By: $key_file"
        else
            printf '%s\n' '[qb]' "name=qb $series" "baseurl=$url/rpm/$series" enabled=1 gpgcheck=1 repo_gpgcheck=1 "gpgkey=file://$key_file"
            # The system's own updates must go on while this server is away.
            if [ "$manager" = dnf ]; then echo skip_if_unavailable=1; else printf '%s\n' pkg_gpgcheck=1 autorefresh=1; fi
        fi
    } >"$work/source"
    write_file "$source_file" <"$work/source"
    [ "$manager" != apt ] || return 0
    rpm_keys >"$work/keys"
    rpm --import "$key_file" || die "rpm does not accept the key $signer; its message is above."
    imported="$(rpm_keys | grep -vxFf "$work/keys" || true)"
}

rpm_keys() { rpm --query --all gpg-pubkey; }

# `apt-get update`, which does not wait for its lock by itself. A machine that has just booted often holds that.
apt_update() {
    waited=0
    until LC_ALL=C apt-get -qq "$@" update >"$work/log" 2>&1; do
        if ! grep -q 'Could not get lock' "$work/log" || [ "$waited" -ge 600 ]; then
            cat "$work/log" >&2
            return 1
        fi
        [ "$waited" != 0 ] || say "Waiting for another apt to finish."
        sleep 2
        waited=$((waited + 2))
    done
}

# Lets the package manager read and verify the repository's index.
refresh_repository() {
    case "$manager" in
        apt) apt_update -o Dir::Etc::SourceList="$source_file" -o Dir::Etc::SourceParts=- \
            -o APT::Get::List-Cleanup=0 -o APT::Update::Error-Mode=any ;;
        dnf) dnf -y makecache --refresh --repo=qb --setopt=qb.skip_if_unavailable=0 ;;
        zypper) zypper --non-interactive refresh --force qb ;;
    esac
}

# Each package manager downloads and verifies all packages before it unpacks the first.
install_pending() {
    set --
    for name in $pending; do
        if [ "$manager" = dnf ]; then set -- "$@" "$name-$version-1"; else set -- "$@" "$name=$version-1"; fi
    done
    case "$manager" in
        apt)
            apt_update || say "Some of this system's own repositories cannot be read; dependencies may be missing."
            apt-get -y -q -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confold --no-remove install "$@"
            ;;
        dnf) dnf -y install "$@" ;;
        zypper) zypper --non-interactive install "$@" ;;
    esac
}

install_packages() {
    export DEBIAN_FRONTEND=noninteractive ZYPP_LOCK_TIMEOUT=600
    # Of two runs at once, the one that fails would undo the other's work.
    if has flock; then
        exec 9>/run/qb-install.lock
        flock -n 9 || { say "Waiting for another install.sh to finish."; flock 9; }
    fi
    plan_packages
    # Package managers leave helpers running, which must not keep the lock.
    add_repository 9>&-
    refresh_repository 9>&- || die "$manager refuses the repository at $url; its message is above."
    if [ -n "$pending" ]; then
        added="$absent"
        install_pending 9>&- || die "$manager could not install$pending $version; its message is above."
        for name in $pending; do
            [ "$(package_state "$name")" = "installed $version" ] || die "$manager ended without installing $name $version."
        done
        say "Installed$pending $version."
    fi
    finished=yes
    case "$absent " in
        *" qb-agent "*)
            if has qb; then say "To make a cluster on this machine: sudo qb up"; fi
            say "To join a site: run the line that 'qb up' printed on its first machine."
            ;;
    esac
}

# Removes the packages, the key and the files that this run added. The system's own packages that came with them stay.
roll_back() {
    for name in $added; do
        [ -n "$(package_state "$name")" ] || continue
        if [ "$manager" = apt ]; then dpkg --remove --force-remove-reinstreq "$name"; else rpm --erase "$name"; fi \
            || say "Cannot remove $name again: remove it with $manager."
    done
    for name in $imported; do rpm --erase "$name"; done
    while read -r file; do
        rm -f "$file.tmp"
        if [ -e "$work/before$file" ]; then cp -p "$work/before$file" "$file"; else rm -f "$file"; fi
    done <"$work/written"
    say "The installation failed, and the repository was set back to how it was."
}

clean_up() {
    status=$?
    set +e
    trap '' HUP INT TERM PIPE
    if [ -z "$finished" ] && [ -e "$work/written" ]; then roll_back; fi
    [ -z "$partial" ] || rm -f "$partial"
    rm -rf "$work"
    exit "$status"
}

main() {
    user_path="$PATH" finished='' partial='' added='' imported=''
    # `su` without a dash leaves out the folders in which dpkg looks for its helpers.
    PATH="$PATH:/usr/sbin:/sbin"
    umask 022
    parse_arguments "$@"
    detect_system
    work="$(mktemp -d)"
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM PIPE
    fetch_index
    if [ -n "$manager" ]; then install_packages; else install_archive; fi
}

main "$@" </dev/null
}
