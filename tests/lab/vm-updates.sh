#!/bin/sh
# Makes a source of packages for apt in the current folder: the newest versions of some packages, security updates
# included, and what they need on the host whose dpkg status is in the file `status`.
#   vm-updates.sh MIRROR RELEASE PACKAGE...
set -eu
mirror=$1 release=$2
shift 2

mkdir -p lists/partial archives/partial source
keys=/usr/share/keyrings/debian-archive-keyring.gpg
printf 'deb [signed-by=%s] %s %s main\n' $keys "$mirror" "$release" $keys "$mirror-security" "$release-security" >sources.list
apt() {
    apt-get -qq -o Dir::State::Lists="$PWD/lists" -o Dir::State::Status="$PWD/status" -o Dir::Cache="$PWD" \
        -o Dir::State::Extended_States="$PWD/states" -o Dir::Etc::SourceList="$PWD/sources.list" \
        -o Dir::Etc::SourceParts=/dev/null -o APT::Sandbox::User=root "$@"
}
apt -o APT::Update::Error-Mode=any update
apt install --download-only --no-install-recommends -y "$@"

for deb in archives/*.deb; do
    name="$(dpkg-deb -f "$deb" Package).deb"
    dpkg-deb -f "$deb"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -c %s "$deb")" "$(sha256sum <"$deb" | cut -c-64)"
    mv "$deb" "source/$name"
done >source/Packages
