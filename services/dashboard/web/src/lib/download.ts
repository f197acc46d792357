/** Has the browser save some data as a file. */
export function download(name: string, parts: BlobPart[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  // Some browsers read the data only after the click has returned.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
