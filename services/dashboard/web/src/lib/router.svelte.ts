// The address after # holds the page, its id and its filters: #/job/ID?state=failed. Every view can so be bookmarked,
// behind any proxy.

type Params = Record<string, string | undefined>;

let hash = $state(location.hash);
addEventListener("hashchange", () => {
  hash = location.hash;
});

const path = $derived(hash.replace(/^#\/?/, "").replace(/\?.*/, ""));
const params = $derived(new URLSearchParams(hash.replace(/^[^?]*/, "")));

export const route = {
  get page(): string {
    return path.split("/")[0] ?? "";
  },
  get id(): string {
    return path.split("/")[1]?.toLowerCase() ?? "";
  },
  param(name: string): string {
    return params.get(name) ?? "";
  },
};

function address(to: string, filters: Params): string {
  const query = new URLSearchParams(
    Object.entries(filters).filter((entry): entry is [string, string] => Boolean(entry[1])),
  ).toString();
  return `#/${to}${query && "?"}${query}`;
}

/** Returns the address of a page. A link inside a job's record stays inside that record. */
export function href(to: string, filters: Params = {}): string {
  return address(to, { record: route.param("record"), ...filters });
}

/** Returns the address of the present page with some filters changed. An empty value removes its filter. */
export function withFilters(filters: Params): string {
  return address(path, { ...Object.fromEntries(params), ...filters });
}

/** Goes to an address without adding an entry to the browser's history. */
export function replace(to: string): void {
  history.replaceState(null, "", to);
  hash = location.hash;
}

/** Changes some filters of the present page. */
export function setFilters(filters: Params): void {
  replace(withFilters(filters));
}
