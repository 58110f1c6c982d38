// Reads stored events through a read-only connection, in order and in whole entries.

import {
  type Engine,
  type EngineStatement,
  noBindings,
  openEngine,
} from '#db/sqlite/connection.ts';
import type { FileSystem } from '#io/file-system.ts';
import { eventBytes } from './change-event.ts';
import { changeStorePath } from './change-store.ts';

/** The range of events to read. */
export interface ChangesRange {
  /** Only entries after this index. */
  readonly after: number;
  /** No further entry is read once this size is reached. */
  readonly bytesMax: number;
}

/** An event as it is sent: its table ('' for a gap), and the members of its object. */
export interface ReadEvent {
  readonly table: string;
  readonly head: string;
  readonly images: string;
}

/** The events of one entry. */
export interface ReadEntry {
  readonly index: number;
  readonly timeMs: number;
  readonly events: readonly ReadEvent[];
}

/** A page of the change stream. */
export interface ChangesPage {
  readonly entries: readonly ReadEntry[];
  /** The last index covered. Pass it as `after` to continue. */
  readonly through: number;
  /** Every change up to this entry is stored. */
  readonly storedIndex: number;
  /** Events up to and including this entry are not available. */
  readonly droppedIndex: number;
}

/** Reads from one store. */
export class ChangeReader {
  readonly #engine: Engine;
  readonly #position: EngineStatement;
  readonly #events: EngineStatement;

  private constructor(engine: Engine) {
    this.#engine = engine;
    this.#position = engine.prepare('SELECT stored_index, dropped_index FROM position');
    this.#events = engine.prepare(
      `SELECT entry, time_ms, table_name, head, images FROM events
        WHERE entry > ? AND entry <= (SELECT stored_index FROM position)
        ORDER BY entry, number`,
    );
  }

  /** Opens the store of a data directory; undefined while there is none. */
  static open(dataDirectory: string, files: FileSystem): ChangeReader | undefined {
    const path = changeStorePath(dataDirectory);
    if (files.status(path) === undefined) return undefined;
    const engine = openEngine(path, { readonly: true, busyTimeoutMs: 1000 });
    try {
      return new ChangeReader(engine);
    } catch (thrown) {
      engine.close();
      throw thrown;
    }
  }

  /** Reads events and positions in one transaction. */
  read(range: ChangesRange): ChangesPage {
    this.#engine.execute('BEGIN');
    try {
      return this.#read(range);
    } finally {
      this.#engine.execute('COMMIT');
    }
  }

  #read({ after, bytesMax }: ChangesRange): ChangesPage {
    const [position] = this.#position.all(noBindings, false);
    const storedIndex = Number(position?.[0] ?? 0);
    const droppedIndex = Number(position?.[1] ?? 0);
    const entries: { index: number; timeMs: number; events: ReadEvent[] }[] = [];
    let bytes = 0;
    let reachedEnd = true;
    for (const row of this.#events.iterate({ anonymous: [after] }, false)) {
      const index = Number(row[0]);
      const [, , table, head, images] = row.map(String);
      let entry = entries.at(-1);
      if (entry?.index !== index) {
        if (bytes >= bytesMax) {
          reachedEnd = false;
          break;
        }
        entry = { index, timeMs: Number(row[1]), events: [] };
        entries.push(entry);
      }
      const event = { table: table ?? '', head: head ?? '', images: images ?? '' };
      entry.events.push(event);
      bytes += eventBytes(event);
    }
    const last = entries.at(-1)?.index ?? after;
    return {
      entries,
      through: reachedEnd ? Math.max(storedIndex, after) : last,
      storedIndex,
      droppedIndex,
    };
  }

  /** The last entry that this node knows to be delivered. */
  highWater(): number {
    return Number(this.#engine.value('SELECT high_water FROM position'));
  }

  close(): void {
    this.#engine.close();
  }
}
