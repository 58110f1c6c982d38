// Which errors of SQLite say something about this machine and which about the statement. The first
// are never a command's result: another replica would not see them. Judged by extended result code.
import { CodedError } from '#errors.ts';
import { type SqlError, sqlErrorFrom } from './connection.ts';
import { damageAdvice, tellsOfDamage } from './damage.ts';

const machineCodes = [
  'FULL',
  'NOMEM',
  'CORRUPT',
  'CANTOPEN',
  'PROTOCOL',
  'INTERRUPT',
  'NOTADB',
  'PERM',
];
const machineFamilies = ['IOERR', 'BUSY', 'LOCKED', 'CANTOPEN', 'READONLY'];

/**
 * The same on every replica: corruption of a user's virtual table or index content, and a write to
 * an R-tree that the statement itself is reading.
 */
const ofTheData = new Set(['SQLITE_CORRUPT_VTAB', 'SQLITE_CORRUPT_INDEX', 'SQLITE_LOCKED_VTAB']);

/** Whether this error is of the machine. */
export const isMachineError = (code: string): boolean => {
  if (ofTheData.has(code)) return false;
  const short = code.replace(/^SQLITE_/, '');
  return (
    machineCodes.includes(short) ||
    short.startsWith('CORRUPT_') ||
    machineFamilies.some((family) => short === family || short.startsWith(`${family}_`))
  );
};

/** An error of this machine, on its way past everything that handles a statement's errors. */
export class MachineError extends Error {
  override readonly name = 'MachineError';
  readonly code: string;

  constructor({ code, message }: SqlError) {
    super(message);
    this.code = code;
  }
}

const adviceFor = ({ code }: SqlError): string =>
  tellsOfDamage(`(${code})`)
    ? damageAdvice
    : 'check that the disk is sound and not read-only, then restart';

/** What an operator is told of an error of this machine: what could not be done, and why. */
export const machineFault = (what: string, cause: SqlError): CodedError => {
  const full = cause.code === 'SQLITE_FULL';
  return new CodedError(
    full ? 'disk_full' : 'storage_failed',
    `${what}: ${cause.message} (${cause.code})`,
    { hint: full ? 'make room on the disk, then restart' : adviceFor(cause), cause },
  );
};

/** Throws again what is no error of a statement; gives the error of one with this verb. */
export const statementErrorFrom = (thrown: unknown, verb = ''): SqlError => {
  const error = sqlErrorFrom(thrown);
  if (error === undefined) throw thrown;
  // Its foreign keys have fired a trigger, and an R-tree that it read holds a page open.
  if (verb === 'DROP' && error.code === 'SQLITE_LOCKED') return error;
  if (isMachineError(error.code)) throw new MachineError(error);
  return error;
};

/** What `work` gives; undefined where it fails by what users made, as it does on every replica. */
export const unlessFailing = <Result>(work: () => Result): Result | undefined => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || isMachineError(error.code)) throw thrown;
    return undefined;
  }
};

/** Runs statements of this program, which only the machine can fail. @throws MachineError */
export const ofMachine = <Value>(work: () => Value): Value => {
  try {
    return work();
  } catch (thrown) {
    throw new MachineError(statementErrorFrom(thrown));
  }
};
