<!-- The title of a page, followed by its state, filters and buttons. -->
<script lang="ts">
import type { Snippet } from "svelte";

const { kind, title, children }: { kind?: string; title: string; children?: Snippet } = $props();
</script>

<svelte:head><title>{title} · Mobula</title></svelte:head>

<div class="row">
  <h1>{#if kind}<span class="muted">{kind}{" "}</span>{/if}{title}</h1>
  {@render children?.()}
</div>

<style>
  div {
    min-height: 28px;
  }
  h1 {
    margin-right: 6px;
  }
  span {
    font-weight: 400;
  }
</style>
