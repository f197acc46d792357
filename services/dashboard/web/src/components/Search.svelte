<!-- A text filter that is kept in the address. It applies when the user stops typing. -->
<script lang="ts">
import { onDestroy } from "svelte";

import { route, setFilters } from "../lib/router.svelte";

const { label, param, width = 160 }: { label: string; param: string; width?: number } = $props();
let timer: ReturnType<typeof setTimeout> | undefined;

function typed(value: string): void {
  clearTimeout(timer);
  timer = setTimeout(() => setFilters({ [param]: value }), 300);
}

onDestroy(() => clearTimeout(timer));
</script>

<input
  type="search"
  aria-label={label}
  placeholder={label}
  maxlength="256"
  spellcheck="false"
  style:width="{width}px"
  value={route.param(param)}
  oninput={(event) => typed(event.currentTarget.value)}
/>
