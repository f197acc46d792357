#!/usr/bin/env bash
# Writes the pinned packages of each environment. Each framework gets the release of vLLM that its own metadata names.
set -euo pipefail
cd "$(dirname "$0")"

# These packages hold only code for GPUs, and would add gigabytes.
kernels=(bitsandbytes flash-attn flashinfer-cubin flashinfer-python humming-kernels nvidia-cudnn-frontend nvidia-cutlass-dsl pynvvideocodec
  quack-kernels tilelang tokenspeed-mla triton)

lock() { # lock NAME REQUIREMENT...
  local excluded
  excluded=$(mktemp)
  printf '%s\n' "${kernels[@]}" >"$excluded"
  [ "$1" = ray_llm ] || echo ray >>"$excluded"
  printf '%s\n' "${@:2}" | uv pip compile --quiet - ../../../pyproject.toml --excludes "$excluded" --python-version 3.11 \
    --no-annotate --custom-compile-command ./lock.sh --output-file "$1.txt"
  rm "$excluded"
}

lock vllm vllm==0.36.0
lock verl 'verl[vllm]==0.9.1'
lock openrlhf 'openrlhf[vllm]==0.11.2'
lock xenna 'cosmos-xenna[gpu]==0.3.0' tqdm # It imports tqdm without declaring it.
lock ray_llm 'ray[data,serve]==2.60.0' vllm==0.29.0 jsonref
