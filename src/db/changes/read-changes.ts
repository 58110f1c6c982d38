// Reads stored events through a read-only connection, in order and in whole entries.

import type { FileSystem } from '#base/io/file-system.ts';
import {
  type Engine,
  type EngineStatement,
  noBindings,
  openEngine,
} from '#db/sqlite/connection.ts';
import type { ChangesPage, ChangesRange, ReadEvent } from '#protocol/changes.ts';
import { eventBytes } from './change-event.ts';
import { changeStorePath } from './change-store.ts';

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
