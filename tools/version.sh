#!/bin/sh
# Prints the version of a mobula program that is built from these sources, such as v1.2.0+0123456789ab.
#
# If the sources are changed or are not in a git checkout, their checksum replaces the commit: v1.2.0+source.89abcdef.
set -eu
CDPATH='' cd "$(dirname "$0")/.."
set -- go.mod agent clients/go cmd codegen/schema controlplane gen internal nodemanager services

release=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' internal/version/version.go)
# Without the test for .git, git would describe any repository that contains this directory.
if [ -e .git ] && changes=$(git --no-optional-locks status --porcelain -- "$@" 2>/dev/null) && [ -z "$changes" ] &&
  commit=$(git rev-parse --verify --quiet HEAD); then
  printf 'v%s+%.12s\n' "$release" "$commit"
else
  sum=$(find "$@" \( -name node_modules -o -name build -o -name 'test*' -o -name nodetest -o -name '*_test.go' \) -prune -o -type f -exec cksum {} + |
    LC_ALL=C sort | cksum)
  printf 'v%s+source.%08x\n' "$release" "${sum%% *}"
fi
