#!/usr/bin/env bash
# Usage: unpack-debian.sh DIR PACKAGE...
#
# Unpacks Debian's packages into DIR, with those of their dependencies that this machine lacks. It installs nothing and runs none of
# the packages' scripts, so no service starts. It uses its own copy of the package lists, and needs no root.
set -euo pipefail
if (($# < 2)); then
  echo "usage: $0 DIR PACKAGE..." >&2
  exit 2
fi
target=$(realpath -m "$1")
shift

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"
mkdir -p lists/partial cache/archives/partial root
apt=(apt-get -qq -o "Dir::State::Lists=$scratch/lists" -o "Dir::Cache=$scratch/cache" -o Dir::Cache::pkgcache=pkgcache.bin
  -o "APT::Sandbox::User=$(id -un)" -o Debug::NoLocking=true)

"${apt[@]}" update
missing=$("${apt[@]}" install --simulate --no-install-recommends "$@" | awk '$1 == "Inst" { print $2 }')
# shellcheck disable=SC2046 # Each name is one word.
"${apt[@]}" download $(printf '%s\n' "$@" "$missing" | sort -u)
for package in *.deb; do
  dpkg-deb --extract "$package" root
done
rm -rf "$target"
mkdir -p "$(dirname "$target")"
mv root "$target"
