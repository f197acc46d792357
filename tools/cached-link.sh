#!/usr/bin/env bash
# Usage: go test -toolexec 'cached-link.sh DIRECTORY MEBIBYTES' ...
#
# Go caches compiled packages, but links each test program again in every run, which takes longer than most packages' tests.
# This script keeps linked programs in DIRECTORY, and deletes the least recently used ones above the given size. It caches no test result.
#
# The key is the build ID that Go passes to the linker. That ID covers the linker, its flags and the content of all packages.
# If the directory cannot be used, or if a program in it is damaged, the script links as usual.
set -uo pipefail
# Go's tools are faster if they collect garbage less often. That includes the builds that a test starts.
export GOGC=400
cache=$1 mebibytes=$2
shift 2
[[ ${1##*/} == link ]] || exec "$@"

key= output= previous=
for argument; do
  case $argument in -buildid=*) key=${argument#*=} ;; esac
  if [[ $previous == -o ]]; then output=$argument; fi
  previous=$argument
done
# A user's -ldflags can replace the ID with a text that identifies nothing.
[[ $output && $key =~ ^([[:alnum:]_-]{20}/){3}[[:alnum:]_-]{20}$ ]] || exec "$@"
key=id${key//\//}

checksum() { cksum <"$1" | tr ' ' -; }

# A file's name is its key and its checksum. Go changes the output in place, so the output must be a copy.
for kept in "$cache/$key".*; do
  if cp "$kept" "$output" && [[ $(checksum "$output") == "${kept##*.}" ]]; then
    touch -c "$kept"
    exit 0
  fi
  rm -f "$kept" "$output"
done 2>/dev/null

"$@" || exit

keep() {
  local partial=$cache/partial-$key-$$
  mkdir -p "$cache" || return
  { cp "$output" "$partial" && mv "$partial" "$cache/$key.$(checksum "$output")"; } || rm -f "$partial"
  cd "$cache" || return
  ls -tsk | awk -v limit=$((mebibytes * 1024)) '$2 ~ /^(partial-)?id/ && (total += $1) > limit { print $2 }' | xargs rm -f
}
keep 2>/dev/null
exit 0
