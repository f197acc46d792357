<!-- A state in words, with a symbol, so that color is never its only sign. -->
<script lang="ts" module>
const LOOKS: [tone: string, symbol: string, states: string[]][] = [
  ["good", "✓", ["finished", "ready", "created", "healthy", "terminated", "reachable"]],
  ["good", "●", ["alive"]],
  ["busy", "●", ["running", "busy", "leader"]],
  [
    "bad",
    "✕",
    [
      "failed",
      "failing",
      "dead",
      "error",
      "errored",
      "unhealthy",
      "deploy failed",
      "stuck",
      "rolled back",
      "unreachable",
      "infeasible",
    ],
  ],
  [
    "warn",
    "◐",
    [
      "waiting",
      "queued",
      "blocked",
      "pending",
      "restarting",
      "draining",
      "starting",
      "building",
      "deploying",
      "updating",
    ],
  ],
  ["warn", "▲", ["silent", "warning", "incomplete"]],
];
</script>

<script lang="ts">
import { words } from "../lib/format";

const { of, quiet = false }: { of: string | undefined; quiet?: boolean } = $props();
const state = $derived(words(of));
const [tone, symbol] = $derived(LOOKS.find(([, , states]) => !quiet && states.includes(state)) ?? ["muted", "○"]);
</script>

{#if state}<span class={["status", tone]}><span aria-hidden="true">{symbol}</span>{state}</span>{/if}

<style>
  .status {
    white-space: nowrap;
  }
  .status > span {
    display: inline-block;
    width: 15px;
    font-size: 11px;
    text-align: left;
  }
</style>
