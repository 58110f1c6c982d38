/**
 * Counts the ticks in which pending work has not advanced. Unlike elapsed time, that count includes
 * a pause of the whole machine only once.
 */
export class StallCounter {
  /** 0 at the first tick that sees a position. */
  ticks = 0;
  #position: unknown;

  /** @param position any value that changes when the work advances; undefined if none is pending */
  tick(position: unknown): void {
    this.ticks = position !== undefined && position === this.#position ? this.ticks + 1 : 0;
    this.#position = position;
  }
}
