// Runs a sort that spills to disk and prints the result. The test sets the resource limits.
import { openReader } from '#db/reader/sqlite-reader.ts';
import { effects, statementTableOf } from '#test/db/support.ts';

const reader = openReader({ dataDirectory: process.argv[2] ?? '', ...effects });
const sort = `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 150000)
  SELECT count(*) FROM (SELECT randomblob(200) AS r FROM c ORDER BY r LIMIT -1 OFFSET 1)`;
for (const text of [sort, 'SELECT 1']) {
  const { json } = reader.read({
    ...statementTableOf([text]),
    render: 1,
    rowsMax: 10,
    bytesMax: 1000,
  });
  process.stdout.write(`${json.toString()}\n`);
}
reader.close();
