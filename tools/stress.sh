#!/usr/bin/env bash
# Usage: stress.sh TEST PATTERN COUNT
#
# Repeats tests COUNT times while two busy processes compete for each core, and stops at the first failure. `make stress` calls it.
# TEST is a Go package, or a file of Python or TypeScript tests. PATTERN chooses tests by name, and may be empty.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD test=${1#./} pattern=$2 count=$3
test=${test#"$root"/}

if [[ ! -e ${test%%::*} || ! $count =~ ^[1-9][0-9]*$ ]]; then
  echo "usage: make stress TEST=PATH [RUN=PATTERN] [COUNT=20]" >&2
  echo "PATH is a Go package, or a file of Python or TypeScript tests, relative to the checkout. COUNT is at least 1." >&2
  exit 2
fi

scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill; rm -rf "$scratch"' EXIT

# Each case sets the command, and the expression that its output matches if at least one test has passed.
case $test in
clients/python/*)
  environment=.venv
  if [[ $test == */tests/libraries* ]]; then environment=.venv-libraries; fi
  export MOBULA_BINARY=$root/bin/mobula
  cd clients/python
  command=("$root/$environment/bin/python" -m pytest -q -x -m '' -k "$pattern" "$root/$test") passed='[0-9]+ passed'
  ;;
*.ts)
  export MOBULA_BINARY=$root/bin/mobula MOBULA_PYTHON=$root/.venv/bin/python
  cd "${test%/test/*}"
  if [[ -e tsconfig.test.json ]]; then node_modules/.bin/tsc -p tsconfig.test.json; else node_modules/.bin/tsc --noCheck; fi
  command=(node --test --test-reporter=tap "--test-name-pattern=${pattern:-.}" "build/test/$(basename "$test" .ts).js") passed='^# pass [1-9]'
  ;;
*)
  export MOBULA_TEST_BINARY=$root/bin/mobula
  go test -c -vet=off -o "$scratch/test" "./$test"
  cd "$test"
  command=("$scratch/test" -test.short -test.v -test.timeout 20m -test.run "$pattern") passed='^--- PASS'
  ;;
esac

for ((i = 0; i < 2 * $(getconf _NPROCESSORS_ONLN); i++)); do
  while kill -0 $$ 2>/dev/null; do :; done &
done

for ((run = 1; run <= count; run++)); do
  if ! "${command[@]}" >"$scratch/output" 2>&1; then
    problem="run $run of $count failed"
  elif ! grep -qE "$passed" "$scratch/output"; then
    problem="no test ran: none matches, or all were skipped"
  else
    echo "run $run of $count passed"
    continue
  fi
  cat "$scratch/output"
  echo "$problem" >&2
  exit 1
done
