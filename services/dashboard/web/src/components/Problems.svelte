<script lang="ts">
import { duration, plural } from "../lib/format";
import type { Problem } from "../lib/sentences";

const FIRST = 6;
const { problems, now }: { problems: Problem[]; now: number } = $props();
let all = $state(false);
</script>

<ul class="divided">
  {#each all ? problems : problems.slice(0, FIRST) as problem}
    <li>
      <b class={problem.severity}><span class="symbol" aria-hidden="true">{problem.severity === "bad" ? "✕" : "▲"}</span>{problem.title}</b>
      <p>{#each problem.sentence as phrase}{#if typeof phrase === "string"}{phrase}{:else}<a href={phrase.href}>{phrase.text}</a>{/if}{/each}</p>
      <span class="muted">{problem.unixNs ? `${duration(Math.max(1, Math.floor((now - problem.unixNs) / 1e9)) * 1e9)} ago` : problem.unixNs === 0 ? "now" : ""}</span>
    </li>
  {/each}
</ul>
{#if !all && problems.length > FIRST}
  <p><button class="plain busy" onclick={() => (all = true)}>Show {plural(problems.length - FIRST, "more problem")}</button></p>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: 172px minmax(0, 1fr) auto;
    gap: 12px;
  }
  .symbol {
    display: inline-block;
    width: 17px;
    font-size: 11px;
  }
  a {
    text-decoration: underline;
    text-decoration-color: color-mix(in srgb, currentColor 35%, transparent);
    text-underline-offset: 2px;
  }
</style>
