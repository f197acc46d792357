// What the tests of a worker's GPUs and environment run.
import * as mobula from "../src/index.js";

const visibleAtLoad = process.env.CUDA_VISIBLE_DEVICES;

function look() {
  if (process.env.CUDA_VISIBLE_DEVICES !== visibleAtLoad)
    throw new Error("the GPUs have changed since this module was loaded");
  return { visible: process.env.CUDA_VISIBLE_DEVICES, ids: mobula.currentTask()?.gpuIds, pid: process.pid };
}

export const gpus = mobula.remote("gpus", look);

export const bytes = mobula.remote("bytes", (length: number) => new Uint8Array(length).fill(7));

export const variables = mobula.remote("variables", (names: string[]) =>
  names.map((name) => process.env[name] ?? "unset"),
);

export const Device = mobula.actor(
  "Device",
  class {
    gpus() {
      return look();
    }
  },
);
