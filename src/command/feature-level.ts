// Feature levels: by which rules an entry is applied. Where a version mends what a statement does,
// the old rules stay for old entries and for as long as a member knows no others; each entry says
// which hold for it. Listed in docs/formats/command.md.

/** Of an entry that says none. */
export const firstLevel = 1;

/**
 * A statement that fails leaves nothing, `last_insert_rowid()` and `changes()` are those of the one
 * before, logarithms of powers are exact: all as in SQLite by itself.
 */
export const faithfulLevel = 2;

/**
 * `OR IGNORE` gets no rowid of a virtual table past its guard; a periodic ANALYZE outdates verdicts
 * by itself.
 */
export const guardedLevel = 3;

/** The highest that this version knows; nodes tell it in their hello. */
export const featureLevel = 3;
