// How long the values become that a program makes of others, read along it once: `a || a` is twice
// as long as `a`, and thirty such steps, each in a common table or a generated column of its own,
// make gigabytes without a loop. Where it cannot know, a value counts as longer than it is. Also
// how often functions go through the same value: a thousand calls cost a thousand times its length.

import type { WeightOf } from './cost-bound.ts';
import type { Instruction } from './explain.ts';
import {
  argumentsMax,
  argumentsOf,
  changesDocument,
  lengthening,
  pathsOf,
} from './function-weights.ts';
import { advances } from './program-shape.ts';
import { Origins } from './value-origins.ts';

/** Length of what an instruction brings along: a constant, a parameter, what a column holds. */
export type LengthOf = (instruction: Instruction, program: readonly Instruction[]) => number;

/** Instructions that write into their second register something that is made of no other value. */
const brings = new Set([
  ...['String8', 'Blob', 'Variable'],
  ...['Integer', 'Int64', 'Real', 'Rowid', 'NewRowid', 'Sequence'],
]);
const fills = new Set(['Insert', 'IdxInsert', 'SorterInsert']);

/** Aggregates whose value is as long as all that they have seen. */
const collecting = /^(?:group_concat|string_agg|jsonb?_group_\w+)\(/;

/** Of so many arguments of a function SQLite says which are constant. */
const constantsMarked = 32;

/** What is known of a value. */
interface Value {
  readonly length: number;
  /** The values that were brought along and that it is made of; see {@link Origins}. */
  readonly origins: readonly number[];
  /** How many different ones there are at most: whatever runs more often meets them again. */
  readonly rows: number;
}

interface Register extends Value {
  /** Written before the program begins, where it calls nothing. */
  readonly constant: boolean;
  /** Whatever is written now replaces it; else it may be the other branch of a condition. */
  isRead: boolean;
  /** How many rows of a list were handed out before: another row has other values. */
  readonly listed: number;
}

const nothing: Value = { length: 0, origins: [], rows: Number.POSITIVE_INFINITY };

const sumOf = (values: readonly Value[]): number =>
  values.reduce((sum, { length }) => sum + length, 0);

const longestOf = (values: readonly Value[]): number =>
  values.reduce((longest, { length }) => Math.max(longest, length), 0);

const rowsIn = (values: readonly Value[]): number =>
  values.reduce((fewest, { rows }) => Math.min(fewest, rows), Number.POSITIVE_INFINITY);

const originsOf = (values: readonly Value[]): readonly number[] =>
  values.flatMap(({ origins }) => origins);

/** To read, compare or join values takes this part of what a function does with them. */
const lookedAt = 1 / 16;

const rewrites = new Set(['Insert', 'Delete']);
const compares = new Set(['Eq', 'Ne', 'Lt', 'Le', 'Gt', 'Ge']);

/** How often an instruction runs, and how many rows a cursor has. */
type Turns = readonly [times: (address: number) => number, rowsOf: (cursor: number) => number];

/** The values of one program; `given` is the longest that a trigger may be called with. */
class Values {
  readonly #program: readonly Instruction[];
  readonly #lengthOf: LengthOf;
  readonly #times: (address: number) => number;
  readonly #rowsOf: (cursor: number) => number;
  readonly #given: number;
  readonly #registers = new Map<number, Register>();
  readonly #cursors = new Map<number, Value>();
  readonly #tables: ReadonlySet<number>;
  readonly #rows = new Map<number, number>();
  #listed = 0;
  readonly origins = new Origins();
  /** By address the lengths that a function goes through, each time. */
  readonly walked = new Map<number, number>();
  /** What is run now comes before the program begins. */
  preparing = true;
  longest: number;
  /** How often one and the same value is met, at most. */
  meetings = 1;

  constructor(
    program: readonly Instruction[],
    lengthOf: LengthOf,
    [times, rowsOf]: Turns,
    given: number,
  ) {
    this.#program = program;
    this.#lengthOf = lengthOf;
    this.#times = times;
    this.#rowsOf = rowsOf;
    this.#given = given;
    this.#tables = new Set(
      program.filter(({ opcode }) => opcode === 'OpenWrite').map(({ p1 }) => p1),
    );
    this.longest = given;
  }

  /** Does an instruction. Gives the length of what it makes of other values, else 0. */
  run(instruction: Instruction): number {
    const { opcode, p1, p2, p3 } = instruction;
    switch (opcode) {
      case 'Concat': {
        const both = [this.#read(p1), this.#read(p2)];
        return this.#write(p3, this.#madeOf(both, lookedAt * sumOf(both), instruction));
      }
      case 'Function':
      case 'PureFunc':
        return this.#call(instruction);
      case 'AggStep':
        return this.#aggregate(instruction);
      default:
        if (opcode === 'Yield') this.#listed += 1;
        else if (compares.has(opcode)) this.#compare(instruction);
        else this.#carry(instruction);
        return 0;
    }
  }

  #carry(instruction: Instruction): void {
    const { opcode, p1, p2, p3 } = instruction;
    if (brings.has(opcode)) this.#write(p2, this.#brought(instruction, `${p1}`));
    else if (fills.has(opcode)) this.#fill(p1, this.#read(p2));
    else if (opcode === 'Param') {
      this.#write(p2, this.#named(this.#given, `new ${p1}`, 1));
    } else if (opcode === 'SCopy') this.#write(p2, this.#read(p1));
    else if (opcode === 'Copy' || opcode === 'Move') {
      const last = opcode === 'Copy' ? p3 : p3 - 1;
      for (let at = 0; at <= last; at += 1) this.#write(p2 + at, this.#read(p1 + at));
    } else if (opcode === 'Column') {
      const listed = this.#cursors.get(p1);
      const value = listed ?? this.#brought(instruction, `${p1}.${p2}`, this.#rowsAt(p1));
      this.#write(p3, value);
      this.#walk([value], lookedAt * value.length);
    } else if (opcode === 'VColumn') {
      // json_each shows what it was given, whatever that is.
      const value = this.#brought(instruction, `${p1}.${p2}`, this.#rowsAt(p1));
      this.#write(p3, { ...value, length: Math.max(this.longest, value.length) });
    } else if (opcode === 'MakeRecord') {
      const all = this.#readAll(p1, p2);
      this.#meet(all, instruction);
      this.#write(p3, { length: longestOf(all), origins: originsOf(all), rows: rowsIn(all) });
    } else if (opcode === 'AggValue') this.#write(p3, this.#read(p1));
    else if (opcode === 'OpenDup') this.#fill(p1, this.#cursors.get(p2) ?? nothing);
    else if (opcode === 'OpenPseudo') this.#fill(p1, this.#read(p2));
    else if (opcode === 'SorterData') this.#fill(p3, this.#cursors.get(p1) ?? nothing);
  }

  #call(instruction: Instruction): number {
    const all = this.#arguments(instruction);
    const [document = nothing] = all;
    const factor = lengthening(instruction, this.#program);
    const brought = this.#lengthOf(instruction, this.#program);
    const kept = changesDocument(instruction) ? (factor - 1) * document.length : 0;
    const paths = pathsOf(instruction, all.length);
    const longest = Math.max(longestOf(all), paths.extracted * document.length);
    const length = factor === 0 ? longest : factor * sumOf(all) - kept;
    const walked = Math.max(sumOf(all), paths.walked * document.length);
    this.#write(instruction.p3, {
      ...this.#madeOf(all, walked, instruction),
      length: length + brought,
    });
    return factor === 0 && paths.extracted < 2 ? 0 : length;
  }

  #aggregate(instruction: Instruction): number {
    const all = this.#arguments(instruction);
    const seen = sumOf(all);
    const collects = seen > 0 && collecting.test(instruction.p4);
    const rows = collects ? Math.max(1, this.#times(instruction.address)) : 1;
    this.#write(instruction.p3, { ...this.#madeOf(all, seen, instruction), length: seen * rows });
    return collects ? seen : 0;
  }

  #compare(instruction: Instruction): void {
    for (const register of [instruction.p1, instruction.p3]) {
      const value = this.#registers.get(register) ?? nothing;
      this.#walk([value], lookedAt * value.length);
      this.#meet([value], instruction);
    }
  }

  /** What a function makes that goes through so many lengths; as long as all of them. */
  #madeOf(values: readonly Value[], walked: number, instruction: Instruction): Value {
    this.#meet(values, instruction);
    this.walked.set(instruction.address, walked);
    return { length: sumOf(values), origins: this.#walk(values, walked), rows: rowsIn(values) };
  }

  #walk(values: readonly Value[], lengths: number): readonly number[] {
    return this.origins.walk(originsOf(values), lengths);
  }

  #meet(values: readonly Value[], { address }: Instruction): void {
    const rows = rowsIn(values);
    if (!Number.isFinite(rows)) return;
    this.meetings = Math.max(this.meetings, this.#times(address) / Math.max(1, rows));
  }

  #brought(instruction: Instruction, name: string, rows = Number.POSITIVE_INFINITY): Value {
    const length = this.#lengthOf(instruction, this.#program);
    return this.#named(length, `${instruction.opcode} ${name}`, rows);
  }

  #named(length: number, name: string, rows: number): Value {
    return length === 0 ? nothing : { length, origins: [this.origins.of(name)], rows };
  }

  /** How many rows a cursor comes to at most, whatever loops there are around it. */
  #rowsAt(cursor: number): number {
    const known = this.#rows.get(cursor);
    if (known !== undefined) return known;
    this.#rows.set(cursor, 1);
    const rows = this.#countRowsAt(cursor);
    this.#rows.set(cursor, rows);
    return rows;
  }

  #countRowsAt(cursor: number): number {
    const own = this.#program.filter(({ p1 }) => p1 === cursor);
    // Each row that is changed is changed once.
    const changed = own.filter(({ opcode }) => rewrites.has(opcode));
    if (changed.length > 0) {
      return changed.reduce((most, { address }) => Math.max(most, this.#times(address)), 1);
    }
    if (own.some(({ opcode }) => advances.has(opcode))) return this.#rowsOf(cursor);
    const index = this.#program.find(
      ({ opcode, p3 }) => opcode === 'DeferredSeek' && p3 === cursor,
    );
    return index === undefined ? 1 : this.#rowsAt(index.p1);
  }

  /**
   * SQLite does not say how many one has that takes any number: all that nothing was made of, to
   * the first constant that is none of its own (their places are the bits of the first number).
   */
  #arguments(instruction: Instruction): readonly Value[] {
    const { p1, p2 } = instruction;
    const count = argumentsOf(instruction);
    if (count >= 0) return this.#readAll(p2, count);
    const values: Value[] = [];
    for (let at = 0; at < argumentsMax; at += 1) {
      const register = this.#registers.get(p2 + at);
      if (register?.isRead !== false) continue;
      const isOwn = at >= constantsMarked || ((p1 >>> at) & 1) === 1;
      if (register.constant && !isOwn && instruction.opcode !== 'AggStep') break;
      values.push(this.#read(p2 + at));
    }
    return values;
  }

  #readAll(from: number, count: number): readonly Value[] {
    return Array.from({ length: count }, (_, at) => this.#read(from + at));
  }

  #read(register: number): Value {
    const found = this.#registers.get(register);
    if (found === undefined) return nothing;
    found.isRead = true;
    return found;
  }

  #write(register: number, written: Value): number {
    const before = this.#registers.get(register);
    const other = before?.isRead === false ? before : nothing;
    const length = Math.max(other.length, written.length);
    const branches = before?.listed === this.#listed ? other.origins : [];
    const origins =
      branches.length === 0
        ? written.origins
        : this.origins.join([...branches, ...written.origins]);
    const rows = Math.min(other.rows, written.rows);
    const [constant, listed] = [this.preparing, this.#listed];
    this.#registers.set(register, { length, origins, rows, constant, isRead: false, listed });
    this.longest = Math.max(this.longest, length);
    return length;
  }

  #fill(cursor: number, { length, origins, rows }: Value): void {
    const before = this.#cursors.get(cursor) ?? nothing;
    // Rows of a table are not read again; those of a list are one value, whichever column it is.
    const joined = this.#tables.has(cursor)
      ? before.origins
      : this.origins.join([...before.origins, ...origins]);
    this.#cursors.set(cursor, {
      length: Math.max(length, before.length),
      origins: joined,
      rows: Math.min(rows, before.rows),
    });
  }
}

/** Lengths of the values of a statement, its triggers included. */
export class ValueLengths {
  readonly #lengthOf: LengthOf;
  #program: readonly Instruction[] = [];
  #made = new Map<number, number>();
  #walked: ReadonlyMap<number, number> = new Map();
  /** The longest of them. */
  longest = 0;
  /** How many times the length of one that was brought along functions go through it. */
  walks = 0;
  /** How often loops come back to the same one, at most. */
  meetings = 1;

  constructor(lengthOf: LengthOf) {
    this.#lengthOf = lengthOf;
  }

  /** What an instruction makes each time; programs are asked for in their order. */
  readonly made: WeightOf = ({ address }, program, ...turns) => {
    if (program !== this.#program) this.#readAlong(program, turns);
    return this.#made.get(address) ?? 0;
  };

  /** What it goes through each time; asked for behind `made`. */
  readonly walked: WeightOf = ({ address }) => this.#walked.get(address) ?? 0;

  #readAlong(program: readonly Instruction[], turns: Turns): void {
    this.#program = program;
    this.#made = new Map();
    const values = new Values(program, this.#lengthOf, turns, this.longest);
    const run = (instruction: Instruction): void => {
      const length = values.run(instruction);
      if (length > 0) this.#made.set(instruction.address, length);
    };
    // It begins behind its end, with what stays the same.
    const begin = program[0]?.opcode === 'Init' ? program[0].p2 : 0;
    for (const instruction of program.slice(begin)) run(instruction);
    values.preparing = false;
    for (const instruction of program.slice(0, begin)) run(instruction);
    this.#walked = values.walked;
    this.longest = values.longest;
    this.walks += values.origins.most;
    this.meetings = Math.max(this.meetings, values.meetings);
  }
}
