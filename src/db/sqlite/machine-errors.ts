// Separates errors of the local machine from statement errors, by extended result code. A machine
// error must never become a command's result, because other replicas would not see it.
import { CodedError } from '#base/errors.ts';
import { isDiskFull } from '#base/io/file-system.ts';
import { type SqlError, sqlErrorFrom } from './connection.ts';
import { conditionOfCode, damageAdvice } from './damage.ts';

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
const deterministicCodes = new Set([
  'SQLITE_CORRUPT_VTAB',
  'SQLITE_CORRUPT_INDEX',
  'SQLITE_LOCKED_VTAB',
]);

/** Whether a result code reports a local condition, such as an I/O error or a lock. */
export const isMachineError = (code: string): boolean => {
  if (deterministicCodes.has(code)) return false;
  const name = code.replace(/^SQLITE_/, '');
  return (
    machineCodes.includes(name) ||
    name.startsWith('CORRUPT_') ||
    machineFamilies.some((family) => name === family || name.startsWith(`${family}_`))
  );
};

/** A machine error. It has its own class so that handlers of statement errors pass it on. */
export class MachineError extends Error {
  override readonly name = 'MachineError';
  readonly code: string;

  constructor({ code, message }: SqlError) {
    super(message);
    this.code = code;
  }
}

const adviceFor = ({ code }: SqlError): string =>
  conditionOfCode(code) === 'damage'
    ? damageAdvice
    : 'check that the disk is healthy and not read-only, then restart';

/** Builds `disk_full` or `storage_failed` for the operator. `action` names the failed action. */
export const machineFault = (action: string, cause: SqlError): CodedError => {
  const isFull = cause.code === 'SQLITE_FULL';
  return new CodedError(
    isFull ? 'disk_full' : 'storage_failed',
    `${action}: ${cause.message} (${cause.code})`,
    {
      hint: isFull ? 'free some disk space, then restart' : adviceFor(cause),
      condition: conditionOfCode(cause.code),
      cause,
    },
  );
};

/** Returns the error of a statement with this verb. Throws MachineError, or rethrows, otherwise. */
export const statementErrorFrom = (thrown: unknown, verb = ''): SqlError => {
  const error = sqlErrorFrom(thrown);
  if (error === undefined) throw thrown;
  // Deterministic: a foreign key action fired a trigger whose R-tree still holds a page.
  if (verb === 'DROP' && error.code === 'SQLITE_LOCKED') return error;
  if (isMachineError(error.code)) throw new MachineError(error);
  return error;
};

/** Runs `work`. Returns undefined after a statement error, and rethrows any other error. */
export const ignoreStatementError = <Result>(work: () => Result): Result | undefined => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || isMachineError(error.code)) throw thrown;
    return undefined;
  }
};

/** Runs internal SQL, for which every SQL error is a machine error. @throws MachineError */
export const runInternal = <Value>(work: () => Value): Value => {
  try {
    return work();
  } catch (thrown) {
    throw new MachineError(statementErrorFrom(thrown));
  }
};

/** Runs `work`, turning SQLite and file system errors into MachineError. */
export const withMachineErrors = <Value>(work: () => Value): Value => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error !== undefined) throw new MachineError(error);
    if (!(thrown instanceof Error) || !('code' in thrown) || !('syscall' in thrown)) throw thrown;
    const code = isDiskFull(thrown) ? 'SQLITE_FULL' : 'SQLITE_IOERR';
    throw new MachineError({ code, message: thrown.message });
  }
};
