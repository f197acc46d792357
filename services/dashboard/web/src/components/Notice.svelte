<!-- A message that concerns the whole page. -->
<script lang="ts">
import type { Snippet } from "svelte";

const { tone, children }: { tone: "bad" | "warn" | "busy"; children: Snippet } = $props();
</script>

<div class={tone} role={tone === "bad" ? "alert" : "status"}>
  <span aria-hidden="true">{{ bad: "✕", warn: "▲", busy: "●" }[tone]}</span>
  <p>{@render children()}</p>
</div>

<style>
  div {
    display: flex;
    gap: 8px;
    padding: 8px 14px;
    border: 1px solid color-mix(in srgb, currentColor 35%, var(--card));
    border-radius: 8px;
    background: color-mix(in srgb, currentColor 8%, var(--card));
  }
  p {
    color: var(--text);
    overflow-wrap: anywhere;
  }
</style>
