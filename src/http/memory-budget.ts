// Bounds memory that all users share. The last eighth is kept for users who hold little, so one
// user who takes all it can does not stop the others.

/** Each user can have this much, whatever the others hold. The auth file bounds their number. */
const guaranteedBytes = 256 * 1024;
/** Such a reservation ignores `userShare`, so that a user's large request stops no small one. */
const smallBytes = 16 * 1024;

export class MemoryBudget {
  readonly #bytesMax: number;
  readonly #userBytesMax: number;
  readonly #byUser = new Map<string, number>();
  #bytes = 0;

  /**
   * @param userShare a user whose other requests hold this share of `bytesMax` gets no more large
   *   reservations. The request itself does not count, so that the largest one fits.
   */
  constructor(bytesMax: number, userShare = 1) {
    this.#bytesMax = bytesMax;
    this.#userBytesMax = bytesMax * userShare;
  }

  /** What all users hold. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether `user` may reserve `bytes` more, for a request that already has `heldBytes`. */
  fits(user: string, bytes: number, heldBytes = 0): boolean {
    const userBytes = this.#byUser.get(user) ?? 0;
    if (userBytes + bytes <= guaranteedBytes) return true;
    if (bytes > smallBytes && userBytes - heldBytes >= this.#userBytesMax) return false;
    const isLightUser = userBytes === 0 || userBytes + bytes <= this.#bytesMax / 32;
    return this.#bytes + bytes <= (isLightUser ? this.#bytesMax : (this.#bytesMax / 8) * 7);
  }

  reserve(user: string, bytes: number): void {
    this.#bytes += bytes;
    this.#byUser.set(user, (this.#byUser.get(user) ?? 0) + bytes);
  }

  release(user: string, bytes: number): void {
    if (bytes === 0) return;
    this.#bytes -= bytes;
    const remainingBytes = (this.#byUser.get(user) ?? 0) - bytes;
    if (remainingBytes > 0) this.#byUser.set(user, remainingBytes);
    else this.#byUser.delete(user);
  }
}
