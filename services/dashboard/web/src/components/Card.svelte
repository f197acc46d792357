<!-- A titled section of a page. -->
<script lang="ts">
import type { Snippet } from "svelte";

import Command from "./Command.svelte";

interface Props {
  title: string;
  /** A short remark beside the title. */
  note?: string | undefined;
  /** The arguments with which the mobula command shows the same. */
  command?: (string | false)[] | undefined;
  tools?: Snippet;
  children: Snippet;
}

const { title, note, command, tools, children }: Props = $props();
</script>

<section aria-label={title}>
  <header class="row">
    <h2>{title}</h2>
    {#if note}<span class="muted">{note}</span>{/if}
    {@render tools?.()}
    {#if command}<Command args={command} />{/if}
  </header>
  <svelte:boundary>
    {@render children()}
    {#snippet failed(error, reset)}
      <p class="bad row" role="alert">This section cannot be shown: {error}. <button onclick={reset}>Try again</button></p>
    {/snippet}
  </svelte:boundary>
</section>

<style>
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
    gap: 8px;
    padding: 10px 14px 12px;
    border: 1px solid var(--line);
    border-radius: 8px;
    background: var(--card);
  }
  header {
    min-height: 22px;
  }
</style>
