#!/usr/bin/env bash
# Usage: cached.sh NAME PINS COMMAND
#
# Installs a tool once for all checkouts of this user. The shell command COMMAND must put the tool's programs into the directory
# $PREFIX. It runs only if no earlier call with the same three arguments has succeeded. The script then links the programs from
# .bin in the current directory, and creates .bin/NAME.built. Names that start with a dot are not linked.
set -euo pipefail
name=$1 pins=$2 command=$3

# macOS has neither sha256sum nor flock, but it has Perl.
command -v sha256sum >/dev/null || sha256sum() { shasum -a 256; }
command -v flock >/dev/null || flock() { perl -e 'flock STDIN, 2 or die $!' <&"$1"; }

key=$(printf '%s\n' "$(uname -sm)" "$pins" "$command" | sha256sum)
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/mobula-build/tools/$name-${key:0:16}
mkdir -p "${prefix%/*}" .bin
exec 9>"$prefix.lock"
flock 9

if [[ ! -e $prefix/.complete ]]; then
  echo "==> install $name (once)"
  rm -rf "$prefix"
  mkdir "$prefix"
  # An installer can exit with 0 after Ctrl-C, and the shell would then mark its incomplete directory as complete.
  trap 'exit 130' INT
  PREFIX=$prefix bash -euo pipefail -c "$command" 9>&-
fi
touch "$prefix/.complete"
for program in "$prefix"/*; do
  rm -rf ".bin/${program##*/}"
  ln -s "$program" .bin/
done
# The mark is a link too, so that make installs the tool again after the cache has been deleted.
ln -sf "$prefix/.complete" ".bin/$name.built"
