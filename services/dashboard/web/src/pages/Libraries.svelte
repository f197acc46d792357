<script lang="ts">
import Answer from "../components/Answer.svelte";
import Card from "../components/Card.svelte";
import Heading from "../components/Heading.svelte";
import JobFilter from "../components/JobFilter.svelte";
import LibraryStatus from "../components/LibraryStatus.svelte";
import Select from "../components/Select.svelte";
import Serve from "../components/Serve.svelte";
import { idFields } from "../lib/ids";
import { query } from "../lib/query.svelte";
import { route } from "../lib/router.svelte";

/** An answer has at most this many documents. */
const MOST = 64;
const LIBRARIES = ["serve", "tune", "train", "data"];

const libraries = query("ListLibraries", () => idFields({ jobId: route.param("job") }), { every: 2 });
// The answer is ordered by the time of the last update, which would make the cards change places.
const shown = $derived(
  (libraries.data?.statuses ?? [])
    .filter((status) => status.library?.startsWith(route.param("library")))
    .map((status) => ({
      status,
      key: `${LIBRARIES.indexOf(status.library ?? "")} ${status.library} ${status.jobId} ${status.key}`,
    }))
    .sort(
      (a, b) => Number(!a.status.live) - Number(!b.status.live) || (a.status.live ? a.key.localeCompare(b.key) : 0),
    ),
);
</script>

<Heading title="Libraries">
  <Select label="Library" param="library" options={[["", "All"], ["serve", "Serve"], ["tune", "Tune"], ["train", "Train"], ["data", "Data"]]} />
  <JobFilter />
</Heading>

<Answer of={libraries}>
  {#snippet children({ statuses = [] })}
    {#each shown as { status }}
      {#if status.library === "serve"}<Serve {status} />{:else}<LibraryStatus {status} />{/if}
    {:else}
      <Card title="Nothing to show"><p class="muted">Serve applications, Tune trials, Train runs and Data operators appear here when a job uses them.</p></Card>
    {/each}
    {#if statuses.length >= MOST}<p class="muted">Only the {MOST} that were updated last are kept.</p>{/if}
  {/snippet}
</Answer>
