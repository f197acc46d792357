/**
 * Restricts this process to some of the node's GPUs, and returns CUDA's names for them. Call it at most once: CUDA reads CUDA_VISIBLE_DEVICES only once.
 *
 * `indexes` are positions in the node's list, which is the value of the variable that the worker inherited.
 */
export function assignGpus(indexes: readonly number[]): readonly string[] {
  const visible = (process.env.CUDA_VISIBLE_DEVICES ?? "").split(/[, ]/).filter(Boolean);
  const ids = indexes.map((index) => visible[index] ?? String(index));
  const choosesItself = /^(1|true)$/i.test(process.env.RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES ?? "");
  if (!choosesItself) process.env.CUDA_VISIBLE_DEVICES = ids.join(",");
  return Object.freeze(ids);
}
