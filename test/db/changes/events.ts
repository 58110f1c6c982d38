// Reads a node's change store for tests.
import { changeStorePath } from '#db/changes/change-store.ts';
import { noBindings, openEngine } from '#db/sqlite/connection.ts';

/** An event as it was stored. */
export interface StoredEvent {
  readonly entry: number;
  readonly table: string;
  readonly text: string;
}

/** All events, in their order. */
export const storedEvents = (directory: string): readonly StoredEvent[] => {
  const engine = openEngine(changeStorePath(directory), { readonly: true, busyTimeoutMs: 0 });
  try {
    return engine
      .prepare(`SELECT entry, table_name, head || images FROM events
          WHERE entry <= (SELECT stored_index FROM position) ORDER BY entry, number`)
      .all(noBindings, false)
      .map(([entry, table, text]) => ({
        entry: Number(entry),
        table: String(table),
        text: `{${String(text)}}`,
      }));
  } finally {
    engine.close();
  }
};

/** All events as text, one per line. */
export const eventsIn = (directory: string): string =>
  storedEvents(directory)
    .map(({ entry, table, text }) => `${entry} ${table} ${text}`)
    .join('\n');
