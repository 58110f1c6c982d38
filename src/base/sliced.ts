// Work whose duration depends on a client's input is written as a generator, which yields wherever
// it may be paused. An API server runs it with `inSlices` (service/time-slices.ts).

/** Work that yields about every millisecond, and returns `Result`. Small work never yields. */
export type Sliced<Result> = Generator<void, Result, void>;

/** Runs work without a pause, for a process that serves one request at a time. */
export const atOnce = <Result>(work: Sliced<Result>): Result => {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
};

/** An item is a value, a token or a statement. It takes a microsecond at most. */
export const itemsPerSlice = 1024;

/** The number of items that take as long as copying or comparing this text. */
export const itemsOfText = (text: string): number => 1 + (text.length >> 6);

/** Tells a loop when to yield. */
export class Pace {
  #items = 0;

  /** Counts work that was done. */
  isDue(items = 1): boolean {
    this.#items += items;
    if (this.#items < itemsPerSlice) return false;
    this.#items = 0;
    return true;
  }
}

/** Like `Array.map`. `itemsOf` gives the cost of an element, if that varies. */
export function* mapSliced<Element, Result>(
  elements: readonly Element[],
  convert: (element: Element, at: number) => Result,
  itemsOf?: (element: Element, at: number) => number,
): Sliced<Result[]> {
  const pace = new Pace();
  const results: Result[] = [];
  for (const element of elements) {
    results.push(convert(element, results.length));
    if (pace.isDue(itemsOf?.(element, results.length - 1))) yield;
  }
  return results;
}
