<!-- Says when the node does not answer or the control plane has no leader. The page below keeps its last data. -->
<script lang="ts">
import { count, timeOfDay } from "../lib/format";
import { outages, query } from "../lib/query.svelte";
import { href } from "../lib/router.svelte";
import Notice from "./Notice.svelte";

const servers = query("ListServers", () => ({}), { every: 3 });
const all = $derived([...outages.values()]);
const unreachable = $derived(all.find((outage) => outage.code === "unreachable"));
const broken = $derived(all.length > 0);
const since = $derived(broken ? timeOfDay(Date.now() * 1e6) : "");
const list = $derived(servers.data?.servers ?? []);
</script>

{#if unreachable}
  <Notice tone="bad">
    <b>No connection since {since}.</b> {unreachable.message} It may be dead or cut off. The page shows its last data and keeps trying.
  </Notice>
{:else if list.length > 0 && !servers.data?.majority}
  <Notice tone="bad">
    <b>The control plane has no leader.</b> {count(list.filter((server) => server.reachable).length)} of {count(list.length)}
    <a href={href("nodes")}>servers</a> can be reached. Until a majority is back, no job or actor can start, and lists may be out of date.
  </Notice>
{:else if broken}
  <Notice tone="warn"><b>Some data is out of date since {since}.</b> {all[0]?.message} The page keeps trying.</Notice>
{/if}
