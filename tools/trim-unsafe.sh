#!/usr/bin/env bash
# Has UnmarshalVTUnsafe call UnmarshalVT in all messages but those that are read in place. The plugin writes it for all or none, and every copy is
# linked into every user's program: see buf.gen.session.yaml.
set -euo pipefail

for file in gen/mobula/v1/{session,task,value}_vtproto.pb.go; do
  awk '
    skip { skip = $0 != "}"; next }
    /^func \(m \*[A-Za-z_]+\) UnmarshalVTUnsafe/ && !/\*(Submit|RefArg|Value|Release)\)/ { print; print "\treturn m.UnmarshalVT(dAtA)\n}"; skip = 1; next }
    { print }
  ' "$file" >"$file.new"
  if grep -q 'unsafe\.' "$file.new"; then cat "$file.new"; else grep -v 'unsafe "unsafe"' "$file.new"; fi >"$file"
  rm "$file.new"
done
