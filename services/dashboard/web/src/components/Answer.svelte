<!-- Shows the answer of a query, or why there is none. It also names the nodes that the answer lacks. -->
<script lang="ts" generics="T extends object">
import type { Snippet } from "svelte";

import type { CoverageJson } from "../gen/mobula/v1/state_pb";
import { isOutage, type Query } from "../lib/query.svelte";
import Id from "./Id.svelte";

const { of, children }: { of: Query<T>; children: Snippet<[T]> } = $props();
const missing = $derived((of.data as { coverage?: CoverageJson } | undefined)?.coverage?.missing ?? []);
const expected = $derived(["not_recorded", "not_found", "failed_precondition"].includes(of.error?.code ?? ""));
</script>

{#if of.error && !(of.data && isOutage(of.error))}
  <p class={["wrap", expected ? "muted" : "bad"]}>{of.error.message}</p>
{/if}
{#if of.data}
  {@render children(of.data)}
  {#each missing.slice(0, 3) as node}
    <p class="warn wrap">▲ This lacks {#if node.nodeId}node <Id kind="node" id={node.nodeId} />{:else}the other nodes{/if}: {node.reason}</p>
  {/each}
  {#if missing.length > 3}<p class="warn">▲ It lacks {missing.length - 3} more nodes.</p>{/if}
{:else if of.loading}
  <p class="muted" aria-busy="true">Loading…</p>
{/if}
