// SQL whose prepared statement is far larger than its text.

/** Reads the table `t`. Its program has 729 copies of a literal of 15 KB, which differs by `id`. */
export const inflatingQuery = (id: number): string => {
  const select = `SELECT ${Array(9).fill('x').join('||')} AS x FROM`;
  const literal = `SELECT '${String(id).padEnd(15_000)}' AS x FROM t`;
  return `${select} (${select} (${select} (${literal})))`;
};
