<!-- A choice that is kept in the address. -->
<script lang="ts">
import { route, setFilters } from "../lib/router.svelte";

interface Props {
  label: string;
  param: string;
  /** The option whose value is empty is the default. */
  options: (readonly [value: string, text: string])[];
}

const { label, param, options }: Props = $props();
const value = $derived(route.param(param));
</script>

<label>
  {label}
  <select aria-label={label} {value} onchange={(event) => setFilters({ [param]: event.currentTarget.value })}>
    {#each new Map(options) as [option, text] (option)}<option value={option}>{text}</option>{/each}
    {#if !options.some(([option]) => option === value)}<option {value}>{value}</option>{/if}
  </select>
</label>
