// A loaded file may hold a full-text index that is out of segments, or soon will be: the next row
// would look like a full disk on every node. See index-commands.ts.
import type { Engine } from '#db/engine.ts';
import { crisisMergeMax, indexPageBytesMax } from '#db/index-commands.ts';
import { quoted } from '#db/names.ts';
import { tablesOf } from '#db/schema-objects.ts';

/** Half of what SQLite allows; an index that merges its segments has some dozens. */
const segmentsMax = 1000;

/** Older versions added an empty one with each `optimize`. SQLite calls 2,001 corrupt. */
const levelsMax = 1900;

/** The row of `_data` that says which segments there are, and its mark of the second format. */
const [structureId, secondFormat] = [10, 0xff_00_00_01];

/**
 * A cookie, perhaps that mark, and two numbers of seven bits a byte: levels, and segments. Neither
 * needs more than two bytes.
 */
const isCrowded = (structure: Buffer): boolean => {
  const goesOn = (at: number): boolean => (structure[at] ?? 0) >= 0x80;
  const numberAt = (at: number): number => {
    const [first = 0, second = 0] = structure.subarray(at);
    if (!goesOn(at)) return first;
    return goesOn(at + 1) ? Number.POSITIVE_INFINITY : (first & 0x7f) * 128 + second;
  };
  const levelsAt = structure.length >= 8 && structure.readUInt32BE(4) === secondFormat ? 8 : 4;
  const segmentsAt = levelsAt + (goesOn(levelsAt) ? 2 : 1);
  return numberAt(levelsAt) > levelsMax || numberAt(segmentsAt) > segmentsMax;
};

const isFull = (engine: Engine, index: string): boolean => {
  const table = (suffix: string): string => quoted(`${index}_${suffix}`);
  const structure = engine.value(
    `SELECT substr(CAST(block AS BLOB), 1, 32) FROM ${table('data')} WHERE id = ${structureId}`,
  );
  if (structure instanceof Uint8Array && isCrowded(Buffer.from(structure))) return true;
  // The index reads a key up to its first NUL: that may be any.
  const text = `SELECT EXISTS (SELECT 1 FROM ${table('config')} WHERE instr(CAST(k AS BLOB), x'00')
      OR lower(k) = 'crisismerge' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${crisisMergeMax}
      OR lower(k) = 'pgsz' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${indexPageBytesMax})`;
  return engine.value(text) === 1;
};

/** The first full-text index that could take no more rows; undefined when there is none. */
export const fullIndex = (engine: Engine): string | undefined =>
  tablesOf(engine).find(({ name, virtual }) => virtual?.module === 'fts5' && isFull(engine, name))
    ?.name;
