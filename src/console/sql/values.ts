// SQLite's values as text: for display, in SQL, in forms and in exported files.

export type Value = null | bigint | number | string | Uint8Array;

export const storageClasses = ['null', 'integer', 'real', 'text', 'blob'] as const;
export type StorageClass = (typeof storageClasses)[number];

export const storageClassOf = (value: Value): StorageClass => {
  if (value === null) return 'null';
  if (typeof value === 'bigint') return 'integer';
  if (typeof value === 'number') return 'real';
  return typeof value === 'string' ? 'text' : 'blob';
};

const hexOf = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

/** What `valueFrom` reads back. NULL is empty, and a blob is hexadecimal. */
export const textOf = (value: Value): string => {
  if (value instanceof Uint8Array) return hexOf(value);
  if (typeof value !== 'number') return String(value ?? '');
  if (!Number.isFinite(value)) return value < 0 ? '-9e999' : '9e999';
  return String(value).replace(/^-?\d+$/, '$&.0');
};

/** @throws RangeError that says what is expected */
export const valueFrom = (storageClass: StorageClass, text: string): Value => {
  const trimmed = text.trim();
  switch (storageClass) {
    case 'null':
      return null;
    case 'text':
      return text;
    case 'integer':
      if (/^[+-]?\d+$/.test(trimmed) && BigInt.asIntN(64, BigInt(trimmed)) === BigInt(trimmed))
        return BigInt(trimmed);
      throw new RangeError('Enter a whole number that fits in 64 bits.');
    case 'real':
      if (/^[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i.test(trimmed)) return Number(trimmed);
      throw new RangeError('Enter a number, such as 1.5 or 2e10.');
    case 'blob':
      if (/[^0-9a-f]/i.test(trimmed) || trimmed.length % 2 === 1)
        throw new RangeError('Enter two hexadecimal digits for each byte.');
      return Uint8Array.from(trimmed.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16));
  }
};

export const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

export const literalOf = (value: Value): string => {
  if (value === null) return 'NULL';
  if (value instanceof Uint8Array) return `X'${hexOf(value)}'`;
  if (typeof value !== 'string') return textOf(value);
  // SQL text ends at a NUL.
  if (value.includes('\0')) return `CAST(${literalOf(new TextEncoder().encode(value))} AS TEXT)`;
  return `'${value.replaceAll("'", "''")}'`;
};

const previewCharactersMax = 200;

/** The beginning of a value, for a cell of the grid, which has one line. */
export const previewOf = (value: Value): string => {
  if (typeof value === 'string')
    return value.slice(0, previewCharactersMax).replaceAll(/\r\n|[\n\v\f\r\x85\u2028\u2029]/g, '↵');
  return literalOf(
    value instanceof Uint8Array ? value.subarray(0, previewCharactersMax / 2) : value,
  );
};

type Row = readonly Value[];

/** RFC 4180. As in PostgreSQL, NULL is an empty field, and empty text is `""`. */
export const toCsv = (columns: readonly string[], rows: readonly Row[]): string => {
  const field = (value: Value): string => {
    const text = textOf(value);
    return value !== null && /^$|[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  };
  return [columns, ...rows].map((row) => `${row.map(field).join(',')}\r\n`).join('');
};

/** An array of objects. Integers keep all digits, and a repeated name gets a suffix, as `id:1`. */
export const toJson = (columns: readonly string[], rows: readonly Row[]): string => {
  const keys = new Set<string>();
  for (const name of columns) {
    let key = name;
    for (let suffix = 1; keys.has(key); suffix++) key = `${name}:${suffix}`;
    keys.add(key);
  }
  const prefixes = [...keys].map((key) => `${JSON.stringify(key)}:`);
  const json = (value: Value): string => {
    if (value === null) return 'null';
    const isNumber = typeof value === 'bigint' || typeof value === 'number';
    return isNumber ? textOf(value) : JSON.stringify(textOf(value));
  };
  const objects = rows.map(
    (row) => `\n{${row.map((value, at) => prefixes[at] + json(value)).join(',')}}`,
  );
  return `[${objects.join(',')}\n]\n`;
};
