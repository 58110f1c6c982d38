// A table of page visits, which fills the large databases of the benchmarks.

/** A row takes this much of a database, and of a dump. It compresses as real data does. */
export const rowBytes = { stored: 189, dumped: 215 };

/** SQL for the `sqlite3` shell that creates, fills and indexes the table. */
export const tableOf = (name: string, rows: number, agentCharacters = 80): string => `
  CREATE TABLE ${name} (id INTEGER PRIMARY KEY, person INT, created TEXT, email TEXT, path TEXT, agent TEXT, price REAL);
  INSERT INTO ${name} SELECT value, abs(random()) % 1000000, datetime(1700000000 + value, 'unixepoch'),
    iif(value % 7, lower(hex(randomblob(5))) || '@example.com', NULL),
    '/shop/item/' || abs(random() % 99999) || '?ref=' || lower(hex(randomblob(8))),
    substr('Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/' || (100 + value % 40) || '.0 and further words', 1, ${agentCharacters}),
    abs(random()) % 50000 / 100.0
  FROM generate_series(1, ${Math.round(rows)});
  CREATE INDEX ${name}_person ON ${name} (person)`;
