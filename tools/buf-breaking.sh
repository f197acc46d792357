#!/usr/bin/env bash
# Usage: buf-breaking.sh BRANCH RELEASE...
#
# Fails if the schemas in the current directory break clients that were built from those of a RELEASE, which is a commit, or from
# those of BRANCH. The comparison with BRANCH protects what was added after the last release. A clone need not have BRANCH, but
# only a shallow clone may lack a release.
set -euo pipefail
if (($# < 2)); then
  echo "usage: $0 BRANCH RELEASE..." >&2
  exit 2
fi
tools=$(dirname "$0") branch=$1
shift

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

exists() { git rev-parse --verify --quiet "$1^{commit}" >/dev/null; }

# git unpacks the schemas, because buf cannot read a linked worktree. Commits keep buf.yaml in different places, so all get the current file.
compare() {
  local other
  other=$(mktemp -d "$scratch/XXXXXX")
  git archive "$1" 'proto/*.proto' | tar -x -C "$other"
  cp buf.yaml "$other"
  if ! "$tools/buf/node_modules/.bin/buf" breaking --against "$other"; then
    echo "the schemas are not compatible with those of $1" >&2
    exit 1
  fi
}

for release; do
  if exists "$release"; then
    compare "$release"
  elif [[ $(git rev-parse --is-shallow-repository) == true ]]; then
    "$tools/skip.sh" buf-breaking "the clone is shallow, and lacks $release"
  else
    echo "the release $release is not a commit of this repository" >&2
    exit 1
  fi
done
for ref in "refs/heads/$branch" "refs/remotes/origin/$branch"; do
  if exists "$ref"; then
    compare "$ref"
    break
  fi
done
