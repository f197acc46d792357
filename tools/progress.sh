#!/usr/bin/env bash
# Usage: progress.sh INTERVAL TEXT COMMAND...
#
# Runs a command that may be silent for long. Every INTERVAL seconds, it prints TEXT and the elapsed time to the
# standard error. Its exit status is that of the command.
interval=$1 text=$2
shift 2

{
  trap 'kill $! 2>/dev/null; exit' TERM
  # The loop also stops if this script is killed. `sleep` must not keep a pipe of the caller open.
  while sleep "$interval" >/dev/null 2>&1 & wait $! && kill -0 $$ 2>/dev/null; do
    printf '... %s (%d:%02d)\n' "$text" $((SECONDS / 60)) $((SECONDS % 60)) >&2
  done
} >/dev/null &
trap "kill $!" EXIT

"$@"
