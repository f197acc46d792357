#!/usr/bin/env bash
# Usage: skip.sh CHECK REASON
#
# Says that a script has skipped a check. Within a stage, it also writes a report, so that CI treats the check as a skipped test.
set -euo pipefail
echo "==> $1: skipped, because $2"
if [[ -n ${MOBULA_TEST_REPORTS:-} ]]; then
  echo "<testcase classname='script' name='$1'><skipped><![CDATA[$2]]></skipped></testcase>" >"$MOBULA_TEST_REPORTS/$1"
fi
