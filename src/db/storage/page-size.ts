// The size of a database's pages, as its header has it (sqlite.org/fileformat.html, 1.3.2).

/** What stands before it in every database file. */
export const headerMagic = 'SQLite format 3\0';

/** A header is known so far. */
export const pageSizeEnd = 18;

/** Bytes, whether SQLite would take them or not; 1 stands for 65,536. */
export const pageBytesFrom = (header: Buffer): number => {
  const stored = header.readUInt16BE(pageSizeEnd - 2);
  return stored === 1 ? 65_536 : stored;
};
