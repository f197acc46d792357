<!-- A row of labelled values. -->
<script lang="ts">
import type { Snippet } from "svelte";

const { children }: { children: Snippet } = $props();
</script>

<dl>{@render children()}</dl>

<style>
  dl {
    display: flex;
    flex-wrap: wrap;
    gap: 6px 28px;
  }
</style>
