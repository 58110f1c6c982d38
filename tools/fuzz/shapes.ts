// Extreme but well-formed SQL, JSON and tokens. Each shape builds a text of about the given size.

type Shape = (bytes: number) => string;

const repeated =
  (head: string, part: string, tail = ''): Shape =>
  (bytes) =>
    head + part.repeat(Math.ceil(bytes / Buffer.byteLength(part))) + tail;

/** Parts that all differ, and so defeat caches. */
const numbered =
  (head: string, part: (id: string) => string, tail = '', countMax = Infinity): Shape =>
  (bytes) => {
    const length = Math.min(countMax, Math.ceil(bytes / part('1000000').length));
    return head + Array.from({ length }, (_, at) => part(String(1e6 + at))).join('') + tail;
  };

const nested =
  (head: string, open: string, inner: string, close: string): Shape =>
  (bytes) => {
    const depth = Math.ceil(bytes / (open.length + close.length));
    return head + open.repeat(depth) + inner + close.repeat(depth);
  };

export const sqlShapes = {
  'tiny statements': repeated('', 'SELECT 1;'),
  'short statements': repeated('', `SELECT ${'1,'.repeat(50)}1;`),
  'tiny writes': repeated('', 'DELETE FROM note WHERE 0;'),
  semicolons: repeated('', ';'),
  comments: repeated('SELECT 1', '/**/', ';'),
  columns: repeated('SELECT ', '1,', '1;'),
  rows: repeated('INSERT INTO note SELECT * FROM (VALUES ', '(1),', '(1)) LIMIT 1;'),
  parameters: repeated('SELECT ', '?,', '?'),
  'named parameters': numbered('SELECT ', (id) => `:p${id},`, '1'),
  counters: repeated('SELECT ', 'changes(),', '1'),
  parentheses: nested('SELECT ', '(', '1', ')'),
  'one string': repeated("SELECT length('", 'é', "');"),
  quotes: repeated("SELECT length('", "''", "');"),
  'one name': repeated('SELECT 1 AS ', 'Aé', ';'),
  'one quoted name': repeated('SELECT 1 AS "', '""', '";'),
  'one number': repeated('SELECT ', '1', ';'),
  'one blob': repeated("SELECT length(x'", 'ab', "');"),
  trigger: repeated('CREATE TRIGGER t AFTER INSERT ON missing BEGIN ', 'SELECT 1;', 'END'),
  pragma: repeated('PRAGMA foreign_keys = ', '- ', '1'),
  pattern: repeated("SELECT 'a' REGEXP '", '(a|b)', "'"),
} satisfies Record<string, Shape>;

const listOf = (item: string, countMax: number): Shape => {
  return (bytes) => {
    const count = Math.min(countMax, Math.ceil(bytes / (item.length + 1)));
    return `${item},`.repeat(count - 1) + item;
  };
};

const statementsOf = (item: string): Shape => {
  return (bytes) => `[${listOf(item, 100_000)(bytes)}]`;
};

const placeholders = (count: number): string => `SELECT 1 IN (${'?,'.repeat(count - 1)}?)`;
const tenNames = 'abcdefghij'.split('');

/** Bodies for rqlite's API. */
export const bodyShapes = {
  'empty objects': repeated('[["SELECT 1"', ',{}', ']]'),
  'empty blobs': statementsOf(`["${placeholders(200)}"${',[]'.repeat(200)}]`),
  statements: statementsOf(`["${placeholders(10)}"${',1234'.repeat(10)}]`),
  'distinct statements': numbered('[', (id) => `"SELECT 1 AS c${id}",`, '"SELECT 1"]', 99_999),
  'failing statements': statementsOf('"DELETE FROM missing"'),
  integers: statementsOf(`["${placeholders(200)}"${',1'.repeat(200)}]`),
  'unused values': statementsOf(`["SELECT ?200"${',1'.repeat(200)}]`),
  reals: statementsOf(`["SELECT ?200"${',1.0'.repeat(200)}]`),
  'named values': statementsOf(
    `["SELECT :${tenNames.join('+:')}",{${tenNames.map((name) => `"${name}":1`).join()}}]`,
  ),
  keys: numbered('[["SELECT 1",{', (id) => `"k${id}":1,`, '"k":1}]]'),
  'a repeated key': repeated('[["SELECT :a",{"a":1,"a":"', 'x', '"}]]'),
  'a byte array': repeated('[["SELECT length(?)",[', '1,', '1]]]'),
  escapes: repeated('[["SELECT length(?)","', '\\"', '"]]'),
  'one number': repeated('[["SELECT ?",0.', '1', ']]'),
  nesting: nested('', '[', '', ']'),
} satisfies Record<string, Shape>;

const batchOf = (step: string): Shape => {
  return (bytes) => `"type":"batch","batch":{"steps":[${listOf(step, 100_000)(bytes)}]}`;
};

const argumentsOf = (value: string): Shape =>
  batchOf(`{"stmt":{"sql":"SELECT ?200","args":[${Array(200).fill(value).join()}]}}`);

/** What clients send for `batch()`. */
const transactionOf =
  (sql: (step: number) => string): Shape =>
  (bytes) => {
    const after = (step: number, text: string): string =>
      `{"condition":{"type":"ok","step":${step}},"stmt":{"sql":"${text}"}},`;
    const length = Math.ceil(bytes / after(99_999, sql(99_999)).length);
    const steps = Array.from({ length }, (_, step) => after(step, sql(step))).join('');
    const rollback = `{"condition":{"type":"not","cond":{"type":"ok","step":${length + 1}}},"stmt":{"sql":"ROLLBACK"}}`;
    return `"type":"batch","batch":{"steps":[{"stmt":{"sql":"BEGIN"}},${steps}${after(length, 'COMMIT')}${rollback}]}`;
  };

/** The members of a libSQL request. */
export const requestShapes = {
  'empty objects': repeated('"type":"get_autocommit","unknown":[', '{},', '{}]'),
  'distinct keys': numbered('"type":"get_autocommit","unknown":[', (id) => `{"k${id}":1},`, '1]'),
  'steps without SQL': batchOf('{"stmt":{"sql_id":7}}'),
  'a batch of reads': transactionOf((step) => `SELECT 1 AS column_${step}`),
  'a batch of writes': transactionOf(() => 'DELETE FROM note WHERE rowid = -1'),
  nulls: argumentsOf('{"type":"null"}'),
  integers: argumentsOf('{"type":"integer","value":"1"}'),
  blobs: argumentsOf('{"type":"blob","base64":"AA"}'),
  conditions: batchOf(
    `{"stmt":{"sql":""},"condition":{"type":"and","conds":[${Array(200).fill('{"type":"is_autocommit"}').join()}]}}`,
  ),
} satisfies Record<string, Shape>;

const jwtOf = (header: Shape, claims: Shape): Shape => {
  const encoded = (shape: Shape, bytes: number) => Buffer.from(shape(bytes)).toString('base64url');
  return (bytes) => `${encoded(header, bytes * 0.7)}.${encoded(claims, bytes * 0.7)}.AAAA`;
};

export const tokenShapes = {
  letters: repeated('', 'a'),
  dots: repeated('eyJ', '.'),
  'a large header': jwtOf(repeated('{"alg":"EdDSA","crit":[', '{},', '{}]}'), () => '{}'),
  'many claims': jwtOf(
    () => '{"alg":"EdDSA"}',
    numbered('{', (id) => `"c${id}":[],`, '"iss":null}'),
  ),
  'nested claims': jwtOf(() => '{"alg":"RS256"}', nested('', '{"iss":', '1', '}')),
} satisfies Record<string, Shape>;

export const schema = [
  'DROP TABLE IF EXISTS note',
  'DROP TABLE IF EXISTS item',
  'DROP TABLE IF EXISTS page',
  'CREATE TABLE note (body)',
  'CREATE VIRTUAL TABLE item USING vec0(embedding float[2], label text, +remark text)',
  "INSERT INTO item (embedding, label, remark) VALUES ('[1,2]', 'a', 'b')",
  'CREATE VIRTUAL TABLE page USING fts5(body)',
  "INSERT INTO page VALUES ('a b c')",
];

/** Statements of the SQL features. Each `?` gets one of `oddValues`. */
export const featureStatements = [
  'INSERT INTO note VALUES (?)',
  "INSERT INTO item (embedding, label, remark) VALUES ('[3,4]', ?, ?)",
  "INSERT INTO item (embedding, label) VALUES (?, 'a')",
  'UPDATE item SET remark = ?',
  'UPDATE item SET label = ?',
  'UPDATE item SET embedding = ?',
  'SELECT rowid FROM item WHERE embedding MATCH ? AND k = ?',
  "SELECT rowid FROM item WHERE embedding MATCH '[1,2]' AND k = 1 AND label >= ?",
  'SELECT vec_distance_cosine(?, ?), vector_extract(vector32(?))',
  'SELECT ? REGEXP ?',
  'SELECT json_extract(?, ?), json_patch(?, ?)',
  'INSERT INTO note SELECT jsonb(?)',
  'SELECT count(*) FROM json_tree(?)',
  'INSERT INTO page VALUES (?)',
  'INSERT INTO page (page, rank) VALUES (?, ?)',
  "SELECT highlight(page, ?, ?, '') FROM page WHERE page MATCH ?",
];

/** SQL expressions. */
export const oddValues = [
  'NULL',
  '5',
  '-9223372036854775808',
  '1e999',
  "''",
  "'a'",
  "'[1,2]'",
  "'$.a'",
  "'rank'",
  "'a' || char(0) || 'b'",
  "CAST(x'ff' AS TEXT)",
  "x''",
  "x'0000c07f0000807f'",
  'zeroblob(1000000)',
  "printf('%.*c', 100000, '[')",
  "printf('%.*c', 100000, '(')",
  "replace(printf('%.*c', 5000, 'a'), 'a', 'a OR ') || 'a'",
  "'(a{30}){30}'",
];
