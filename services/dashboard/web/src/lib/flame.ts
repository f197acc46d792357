import type { StackJson } from "../gen/mobula/v1/inspect_pb";
import { num } from "./format";

/** Frame is a function in a flame graph, with the time that was spent in it and in what it called. */
export interface Frame {
  name: string;
  ns: number;
  parent?: Frame;
  children: Map<string, Frame>;
}

/** Box is where a frame is drawn. Its left edge and width are shares of the whole width. */
export interface Box {
  frame: Frame;
  depth: number;
  left: number;
  width: number;
}

/** Narrower boxes would be two pixels wide or less. */
const NARROWEST = 0.002;

/** Merges folded stacks into a tree. */
export function frameTree(stacks: StackJson[]): Frame {
  const root: Frame = { name: "all", ns: 0, children: new Map() };
  for (const stack of stacks) {
    let parent = root;
    root.ns += num(stack.wallNs);
    for (const name of stack.frames ?? []) {
      const frame = parent.children.get(name) ?? { name, ns: 0, parent, children: new Map() };
      parent.children.set(name, frame);
      frame.ns += num(stack.wallNs);
      parent = frame;
    }
  }
  return root;
}

/** Places a frame at full width, with its callers above it and what it calls below it, the longest first. */
export function layOut(focus: Frame): Box[] {
  const callers: Frame[] = [];
  for (let frame = focus.parent; frame; frame = frame.parent) callers.unshift(frame);
  const boxes = callers.map((frame, depth) => ({ frame, depth, left: 0, width: 1 }));
  const place = (frame: Frame, depth: number, left: number) => {
    const width = frame.ns / focus.ns;
    if (!(width >= NARROWEST)) return;
    boxes.push({ frame, depth, left, width });
    let next = left;
    for (const child of [...frame.children.values()].sort((a, b) => b.ns - a.ns)) {
      place(child, depth + 1, next);
      next += child.ns / focus.ns;
    }
  };
  place(focus, callers.length, 0);
  return boxes;
}
