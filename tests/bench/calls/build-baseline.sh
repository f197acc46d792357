#!/usr/bin/env bash
# Builds the programs that measure the path of a call with the runtime of commit bc73409, into bin/bench/baseline. It needs the repository's history.
set -euo pipefail
cd "$(dirname "$0")/../../.."
output=$PWD/bin/bench/baseline/
sources=$(mktemp -d)
trap 'rm -rf "$sources"' EXIT

git archive bc73409 | tar -x -C "$sources"
cp -r tests/bench/calls "$sources/tests/bench"
cp tests/bench/simulation/lock.go "$sources/tests/bench/simulation"
cd "$sources"
sed -i 's/err = run(context.Background(), .*/err = measureLock(context.Background())/' tests/bench/simulation/main.go
go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$output" ./tests/bench/{calls,simulation}
