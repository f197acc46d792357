#!/usr/bin/env bash
# Usage: buf-breaking.sh BRANCH
#
# Fails if the schemas break clients that were built from those of BRANCH, here or, where only the remote's is known (a CI
# checkout), at origin. Says so and succeeds when neither has schemas to compare with. The other schemas are unpacked by git,
# which unlike buf can also read a linked worktree.
set -euo pipefail
cd "$(dirname "$0")/.."

other=$(mktemp -d)
trap 'rm -rf "$other"' EXIT
for ref in "refs/heads/$1" "refs/remotes/origin/$1"; do
  if [[ -n $(git ls-tree --name-only "$ref" proto/ 2>/dev/null) ]]; then
    git archive "$ref" proto | tar -x -C "$other"
    tools/buf/node_modules/.bin/buf breaking proto --against "$other/proto"
    exit
  fi
done
tools/skip.sh buf-breaking "the clone has no branch $1"
