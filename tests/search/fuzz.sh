#!/usr/bin/env bash
# Usage: fuzz.sh DURATION FIRST COUNT
#
# Runs COUNT fuzz targets of the module for DURATION each. It begins with target number FIRST, and the last target is followed by
# the first. It fails at the end if any target failed.
# A failing input is left under the package's testdata/fuzz: commit it with the fix.
# DURATION is a number with one unit, such as 20s or 5m.
set -euo pipefail
cd "$(dirname "$0")/../.."

# targets prints "package target" for every fuzz target.
targets() {
  go list -f '{{$p := .}}{{range .TestGoFiles}}{{$p.ImportPath}} {{$p.Dir}}/{{.}}{{"\n"}}{{end}}{{range .XTestGoFiles}}{{$p.ImportPath}} {{$p.Dir}}/{{.}}{{"\n"}}{{end}}' ./... |
    while read -r package file; do
      if [[ -n $package ]]; then
        sed -nE "s|^func (Fuzz[A-Za-z0-9_]*)\(.*|$package \1|p" "$file"
      fi
    done
}

chosen=$(targets | awk -v first="$2" -v count="$3" '{ target[NR - 1] = $0 }
  END { for (i = 0; i < count && i < NR; i++) print target[(first + i) % NR] }')
if [[ -z $chosen ]]; then
  echo "no fuzz target was chosen" >&2
  exit 2
fi

# An interrupt ends each run. With -fuzztime, a race in Go's fuzzer sometimes reports the end of that time as the
# failure "context deadline exceeded". An interrupted fuzzer passes unless it has found a failing input.
interrupt="timeout --foreground --preserve-status --signal=INT $1"

failed=()
while read -r package target; do
  echo "==> fuzz $package $target for $1"
  if ! go test -vet=off -run '^$' -fuzz "^$target\$" -exec "$interrupt" "$package" </dev/null; then
    failed+=("$package $target")
  fi
done <<<"$chosen"

if ((${#failed[@]} > 0)); then
  echo "fuzz targets that failed:" >&2
  printf '  %s\n' "${failed[@]}" >&2
  exit 1
fi
