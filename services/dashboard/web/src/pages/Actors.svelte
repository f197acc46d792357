<script lang="ts">
import ActorTable from "../components/ActorTable.svelte";
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Heading from "../components/Heading.svelte";
import JobFilter from "../components/JobFilter.svelte";
import Search from "../components/Search.svelte";
import Select from "../components/Select.svelte";
import type { ActorStatusJson } from "../gen/mobula/v1/controlplane_pb";
import { flags } from "../lib/format";
import { idFields } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";
import { CLUSTER } from "../source/methods";

const STATES = ["pending", "alive", "restarting", "dead"];

const chosen = $derived({ job: route.param("job"), state: route.param("state"), class: route.param("class") });
const request = $derived({
  ...idFields({ jobId: chosen.job }),
  ...(chosen.state && { status: `ACTOR_STATUS_${chosen.state.toUpperCase()}` as ActorStatusJson }),
  class: chosen.class,
});
const actors = query("ListActors", () => ({ ...CLUSTER, ...request, newestFirst: true, limit: 500 }), { every: 2 });
</script>

<Heading title="Actors">
  <Search label="Class" param="class" width={220} />
  <Select label="State" param="state" options={[["", "All"], ...STATES.map((state) => [state, state] as const)]} />
  <JobFilter />
</Heading>
<Card title="Newest actors" command={["list", "actors", ...flags(chosen)]}>
  <Answer of={actors}>{#snippet children(list)}<ActorTable {list} first={50} />{/snippet}</Answer>
</Card>
