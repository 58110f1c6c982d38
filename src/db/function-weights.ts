// What functions cost beyond the turn of a loop, read from the program of a statement: so a call
// counts wherever it stands, in a view, a default, a generated column or a trigger as well.
import type { WeightOf } from './cost-bound.ts';
import type { Instruction } from './explain.ts';
import { replacedFunctions } from './function-list.ts';

const calls = new Set(['Function', 'PureFunc']);

/** `hex(1)`: its name, in lower case; empty for other instructions. */
const calledBy = ({ opcode, p4 }: Instruction): string =>
  calls.has(opcode) ? p4.slice(0, p4.indexOf('(')).toLowerCase() : '';

/** Number of arguments; of functions that take any number SQLite says -1. */
export const argumentsOf = ({ p4 }: Instruction): number =>
  Number(/\((-?\d+)\)$/.exec(p4)?.[1] ?? 0);

const copies = new Set(['Copy', 'SCopy']);
const constants = new Set(['Integer', 'Int64', 'Real', 'String8', 'Blob', 'Null']);

/** By the number that names it, the instructions that compute the value of a register. */
const computeInto = {
  p1: ['AggFinal', 'AddImm', 'MemMax'],
  p2: [
    ...['Rowid', 'IdxRowid', 'NewRowid', 'Sequence', 'Count', 'Param', 'IntCopy', 'Move'],
    ...['Not', 'BitNot', 'IsTrue', 'ZeroOrNull', 'OffsetLimit', 'RowData', 'SorterData'],
  ],
  p3: [
    ...['Column', 'VColumn', 'Function', 'PureFunc', 'AggValue', 'MakeRecord', 'RowSetRead'],
    ...['Concat', 'Add', 'Subtract', 'Multiply', 'Divide', 'Remainder', 'And', 'Or'],
    ...['BitAnd', 'BitOr', 'ShiftLeft', 'ShiftRight'],
  ],
} as const;

const computed = new Map(
  (['p1', 'p2', 'p3'] as const).flatMap((number) =>
    computeInto[number].map((opcode): [string, typeof number] => [opcode, number]),
  ),
);

/** By program what puts a value into each register; undefined: several do, or it is computed. */
const sources = new WeakMap<readonly Instruction[], Map<number, Instruction | undefined>>();

/** Learnt in one go: a list of rows asks for each of its many thousand registers. */
const sourcesIn = (program: readonly Instruction[]): Map<number, Instruction | undefined> => {
  const known = sources.get(program);
  if (known !== undefined) return known;
  const found = new Map<number, Instruction | undefined>();
  for (const instruction of program) {
    const { opcode, p2, p3 } = instruction;
    const number = computed.get(opcode);
    if (number !== undefined) found.set(instruction[number], undefined);
    const further = opcode === 'Copy' ? p3 : opcode === 'Move' ? p3 - 1 : 0;
    for (let at = 1; at <= further; at += 1) found.set(p2 + at, undefined);
    if (!constants.has(opcode) && !copies.has(opcode) && opcode !== 'Variable') continue;
    found.set(p2, found.has(p2) ? undefined : instruction);
  }
  sources.set(program, found);
  return found;
};

/** What puts a value into a register; undefined for more than one, or none that can be told. */
const sourceOf = (
  program: readonly Instruction[],
  register: number,
  depth = 0,
): Instruction | undefined => {
  const source = sourcesIn(program).get(register);
  if (source === undefined) return undefined;
  return copies.has(source.opcode) && depth < 4 ? sourceOf(program, source.p1, depth + 1) : source;
};

/** Longest text that is looked for, or put in the place of another, without a second thought. */
const shortTextMax = 62;

const isShortText = (source: Instruction | undefined): boolean =>
  source?.opcode === 'String8' && source.p4.length <= shortTextMax;

/** printf with a width from its arguments or of four digits and more makes bytes from nothing. */
const wideFormat = /\*|\d{4}/;

/** Bytes that widths of three digits make. */
const widthsIn = (format: string): number =>
  (format.match(/\d{3}/g) ?? []).reduce((sum, width) => sum + Number(width), 0);

/** Aggregates whose value is as long as what they have seen: a window asks for it at each row. */
const collecting = /^(?:group_concat|string_agg|jsonb?_group_\w+|median|percentile\w*)\(/;

/** Bytes that a call makes out of little: infinite unless the statement says how many. */
export const madeBytes: WeightOf = (instruction, program) => {
  if (instruction.opcode === 'AggValue') {
    return collecting.test(instruction.p4) ? Number.POSITIVE_INFINITY : 0;
  }
  const name = calledBy(instruction);
  switch (name) {
    case 'zeroblob':
    case 'randomblob': {
      const size = sourceOf(program, instruction.p2);
      return size?.opcode === 'Integer' ? size.p1 : Number.POSITIVE_INFINITY;
    }
    case 'printf':
    case 'format': {
      const format = sourceOf(program, instruction.p2);
      const narrow = format?.opcode === 'String8' && !wideFormat.test(format.p4);
      return narrow ? widthsIn(format.p4) : Number.POSITIVE_INFINITY;
    }
    // Of a thousand corners at most.
    case 'geopoly_regular':
      return 8000;
    // Each line is as far in as its value is deep.
    case 'json_pretty':
      return Number.POSITIVE_INFINITY;
    case 'highlight':
      return [2, 3].every((at) => isShortText(sourceOf(program, instruction.p2 + at)))
        ? 0
        : Number.POSITIVE_INFINITY;
    case 'replace':
      return isShortText(sourceOf(program, instruction.p2 + 2)) ? 0 : Number.POSITIVE_INFINITY;
    default:
      return 0;
  }
};

/** Where functions that look for one text in another have the text to look for. */
const soughtAt: Readonly<Record<string, number>> = {
  instr: 1,
  replace: 1,
  trim: 1,
  ltrim: 1,
  rtrim: 1,
  unhex: 1,
  json_patch: 1,
  jsonb_patch: 1,
  like: 0,
  glob: 0,
};

/** Their time grows with the square of what they are given, whatever that is. */
const squares = new Set(['snippet', 'geopoly_overlap', 'geopoly_within']);

/** They print a number for every four bytes: hundreds of times as slow as other functions. */
const printing = new Set(['geopoly_json', 'geopoly_svg', 'rtreenode']);

/** A full-text index is asked for words: places that stand near each other are counted in pairs. */
const asksForWords = ({ opcode, p4 }: Instruction): boolean =>
  opcode === 'VFilter' && /[MLG]\d/.test(p4);

/** What a call looks for, when it does: undefined where nothing says how long that is. */
const soughtBy = (
  instruction: Instruction,
  program: readonly Instruction[],
): { readonly sought: Instruction | undefined; readonly within: number } | undefined => {
  const at = soughtAt[calledBy(instruction)];
  if (at === undefined || argumentsOf(instruction) === 1) return undefined;
  const sought = sourceOf(program, instruction.p2 + at);
  return isShortText(sought) ? undefined : { sought, within: instruction.p2 + (at === 0 ? 1 : 0) };
};

const given = new Set(['String8', 'Blob', 'Variable']);

/**
 * A search takes the product of two lengths: 1 when what is looked for is a long constant or a
 * parameter, infinite when nothing says how long it is.
 */
export const searches: WeightOf = (instruction, program) => {
  const name = calledBy(instruction);
  if (squares.has(name) || printing.has(name) || asksForWords(instruction)) {
    return Number.POSITIVE_INFINITY;
  }
  const found = soughtBy(instruction, program);
  if (found === undefined) return 0;
  if (found.sought === undefined) return Number.POSITIVE_INFINITY;
  return given.has(found.sought.opcode) ? 1 : 0;
};

/** Whether it is what is stored, of whatever length, that is searched for something long. */
export const searchesStored = (
  instruction: Instruction,
  program: readonly Instruction[],
): boolean => {
  const found = soughtBy(instruction, program);
  return found !== undefined && sourceOf(program, found.within) === undefined;
};

/** Functions that make two bytes of one, as digits, with quotes or with escapes. */
const doubling =
  /^(?:hex|quote|unistr_quote|printf|format|json|json_quote|jsonb?_(?:array|object|set|insert|replace|array_insert|patch))$/;

/** What these put into a document is quoted, the document itself is not. */
export const changesDocument = ({ p4 }: Instruction): boolean =>
  /^jsonb?_(?:set|insert|replace|array_insert|patch)\(/i.test(p4);

const withPaths = /^jsonb?_(?:extract|set|insert|replace|array_insert|remove)\(/i;
const extracting = /^jsonb?_extract\(/i;

/**
 * How often a function with so many arguments goes through the document that is its first one, and
 * how many parts of it may be in its result, each as long as the whole.
 */
export const pathsOf = (
  { p4 }: Instruction,
  count: number,
): { readonly walked: number; readonly extracted: number } => {
  const paths = withPaths.test(p4) ? Math.max(1, count - 1) : 1;
  return { walked: paths, extracted: extracting.test(p4) ? paths : 1 };
};

/** Whether what a function makes may be longer than each of its arguments. */
export const lengthensText = (name: string): boolean =>
  doubling.test(name) ||
  /^(?:concat|concat_ws|replace|group_concat|string_agg|geopoly_svg|jsonb?_(?:extract|group_\w+))$/.test(
    name,
  );

/** How many times as long as all its arguments a result may be; 0: no longer than one of them. */
export const lengthening = (instruction: Instruction, program: readonly Instruction[]): number => {
  const name = calledBy(instruction);
  if (doubling.test(name)) return 2;
  if (name === 'concat' || name === 'geopoly_svg') return 1;
  // What it puts between them is as long as any.
  if (name === 'concat_ws') return isShortText(sourceOf(program, instruction.p2)) ? 2 : 1000;
  if (name !== 'replace') return 0;
  const [from, to] = [1, 2].map((at) => sourceOf(program, instruction.p2 + at)?.p4.length ?? 0);
  return Math.max(1, Math.ceil((to ?? 0) / Math.max(1, from ?? 0)));
};

/**
 * Whether a constant is SQLite's own: the bits of a filter, 10,000 at least, in front of an IN or a
 * join.
 */
export const isFilter = (
  { opcode, p1, p2, p4 }: Instruction,
  program: readonly Instruction[],
): boolean =>
  opcode === 'Blob' &&
  p1 >= 10_000 &&
  p4 === '' &&
  program.some((other) => other.opcode === 'FilterAdd' && other.p1 === p2);

/** An instruction takes some 15 ns, a function of SQLite 100; a turn may take 4 µs. */
const [instructionsPerTurn, callsPerTurn] = [256, 32];

/** Most arguments that SQLite gives to a function. */
export const argumentsMax = 1000;

/** So many count as one more call. */
const argumentsPerCall = 4;

/** By program the registers at which the arguments of calls begin. */
const firstArguments = new WeakMap<readonly Instruction[], ReadonlySet<number>>();

/** They are set once, outside of all loops. How many a call has, its instruction does not say. */
const constantArguments = (call: Instruction, program: readonly Instruction[]): number => {
  if (argumentsOf(call) >= 0) return 0;
  const firsts =
    firstArguments.get(program) ??
    new Set(program.filter(({ opcode }) => calls.has(opcode)).map(({ p2 }) => p2));
  firstArguments.set(program, firsts);
  const known = sourcesIn(program);
  let count = 0;
  for (let at = 1; at < argumentsMax && !firsts.has(call.p2 + at); at += 1) {
    if (known.has(call.p2 + at)) count += 1;
  }
  return count;
};

/** The part of a turn that an instruction takes; a function in JavaScript a whole one. */
export const turnsWorth: WeightOf = (instruction, program) => {
  if (instruction.opcode === 'AggStep') return 1 / callsPerTurn;
  const name = calledBy(instruction);
  if (name === '') return 1 / instructionsPerTurn;
  const count = 1 + Math.floor(constantArguments(instruction, program) / argumentsPerCall);
  return replacedFunctions.has(name) ? count : count / callsPerTurn;
};

/** How long a BLOB is, a program does not say: as long as that of an added column can be. */
const defaultBlobBytes = 16_384;

/** Of what a column holds in rows that are older than it is. */
const defaultBytes = ({ p4 }: Instruction): number =>
  p4 === '(blob)' ? defaultBlobBytes : p4.length;

/** Bytes of the longest constant. */
export const longestConstant = (code: readonly Instruction[]): number =>
  code.reduce((longest, instruction) => {
    const { opcode, p1, p4 } = instruction;
    if (opcode === 'String8') return Math.max(longest, p4.length);
    if (opcode === 'Column') return Math.max(longest, defaultBytes(instruction));
    return opcode === 'Blob' && p1 > longest && !isFilter(instruction, code) ? p1 : longest;
  }, 0);
