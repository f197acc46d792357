// The JavaScript code that the examples of the Go client call.
export const words = (text) => text.split(" ");

export class Counter {
  constructor(total) {
    this.total = total;
  }
  add(n) {
    this.total += n;
    return this.total;
  }
}
