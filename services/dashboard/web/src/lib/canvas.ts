import { CANVAS_FONT } from "./theme.svelte";

/** Sizes and clears a canvas. The returned context draws in CSS pixels at the screen's full resolution. */
export function prepare(
  canvas: HTMLCanvasElement,
  width: number,
  height: number,
): CanvasRenderingContext2D | undefined {
  canvas.width = Math.round(width * devicePixelRatio);
  canvas.height = Math.round(height * devicePixelRatio);
  const context = canvas.getContext("2d");
  if (!context) return undefined;
  context.scale(devicePixelRatio, devicePixelRatio);
  context.font = CANVAS_FONT;
  context.textBaseline = "middle";
  return context;
}

/** Draws as much of a text as fits into a width. */
export function fitText(context: CanvasRenderingContext2D, text: string, x: number, y: number, width: number): void {
  const full = context.measureText(text).width;
  const fitting = Math.floor((text.length * width) / full) - 2;
  if (full <= width) context.fillText(text, x, y);
  else if (fitting > 2) context.fillText(`${text.slice(0, fitting)}…`, x, y, width);
}
