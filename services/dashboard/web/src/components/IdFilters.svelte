<!-- The ids in the address that narrow a page, each with a link that removes it. -->
<script lang="ts">
import { short } from "../lib/ids";
import { route, withFilters } from "../lib/router.svelte";

const { params }: { params: string[] } = $props();
</script>

{#each params.filter((param) => route.param(param)) as param (param)}
  <a class="button" href={withFilters({ [param]: "" })} title="Remove this filter">{param} <code>{short(route.param(param))}</code> ✕</a>
{/each}
