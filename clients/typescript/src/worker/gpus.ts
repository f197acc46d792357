/**
 * Returns the names of the GPUs with which the node has started this process. Call it at most once.
 *
 * A node of an earlier version starts the process with all GPUs. It is then restricted here to `indexes`, which are
 * positions in the inherited variable.
 */
export function assignGpus(indexes: readonly number[]): readonly string[] {
  const assigned: { GPU?: { ids: string[] } } = JSON.parse(process.env.MOBULA_WORKER_DEVICES ?? "{}");
  if (assigned.GPU) return Object.freeze(assigned.GPU.ids);
  const visible = (process.env.CUDA_VISIBLE_DEVICES ?? "").split(/[, ]/).filter(Boolean);
  const ids = indexes.map((index) => visible[index] ?? String(index));
  const choosesItself = /^(1|true)$/i.test(process.env.RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES ?? "");
  if (!choosesItself) process.env.CUDA_VISIBLE_DEVICES = ids.join(",");
  return Object.freeze(ids);
}
