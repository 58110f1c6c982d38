// The marker file names the request that the writer is executing. The node reads it while the
// writer's thread is busy in SQLite, and after the writer has died. It is never synced.
import { closeSync, constants, openSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';

/** The marker of a data directory, which must exist. Writer and node each open their own. */
export class Marker {
  #descriptor: number;
  readonly #bytes = Buffer.alloc(8);

  constructor(dataDirectory: string) {
    const flags = constants.O_RDWR | constants.O_CREAT;
    this.#descriptor = openSync(join(dataDirectory, 'writer.marker'), flags, 0o600);
  }

  /** The ticket of the executing request; 0 if there is none. */
  read(): number {
    return readSync(this.#descriptor, this.#bytes, 0, 8, 0) === 8 ? this.#bytes.readDoubleLE() : 0;
  }

  write(ticket: number): void {
    this.#bytes.writeDoubleLE(ticket);
    writeSync(this.#descriptor, this.#bytes, 0, 8, 0);
  }

  close(): void {
    if (this.#descriptor >= 0) closeSync(this.#descriptor);
    this.#descriptor = -1;
  }
}
