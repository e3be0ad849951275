#!/bin/sh
# Unpacks Debian's packages for arm64, with their dependencies, into a new folder. They come from the machine's own
# mirrors. apt gets a private state, so the machine does not gain an architecture.
#
# Usage: arm64-packages.sh FOLDER RELEASE PACKAGE..
set -eu
folder=$1
release=$2
shift 2

mkdir -p "$(dirname "$folder")"
work=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "$work/lists/partial" "$work/archives/partial" "$work/tree"
touch "$work/status"

mirror() { # LABEL SUITE
  apt-get indextargets --format "deb \$(REPO_URI) $2 main" "Label: $1" | head -n 1
}
{
  mirror Debian "$release"
  mirror Debian-Security "$release-security"
} >"$work/sources.list"
if ! [ -s "$work/sources.list" ]; then
  echo 'apt knows no mirror of Debian.' >&2
  exit 1
fi

private_apt() {
  apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User="$(id -un)" \
    -o Acquire::Languages=none -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- \
    -o Dir::State="$work" -o Dir::State::status="$work/status" -o Dir::Cache="$work" "$@"
}
private_apt update --error-on=any
private_apt install --download-only --no-install-recommends "$@"
for package in "$work"/archives/*.deb; do dpkg-deb -x "$package" "$work/tree"; done
# Since Debian 13, the packages rely on this link.
[ -e "$work/tree/lib" ] || ln -s usr/lib "$work/tree/lib"
mv -T "$work/tree" "$folder"
