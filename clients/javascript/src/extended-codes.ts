// Gives the errors of `@libsql/client` the fields that they have with a local file.
//
// Of a server's error, that client keeps only `message` and `code`. So the extended code travels in
// `code`, and each method of the client then moves it to its own field.

import type { Results, SqlError } from './pipeline.ts';

/** From https://sqlite.org/rescode.html, in the order of their numbers, which begin with 1. */
const primaryNames = `ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT
  NOTFOUND FULL CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT
  RANGE NOTADB`.split(/\s+/);
/** The same for the second byte of `SQLITE_CONSTRAINT_*`. */
const constraintNames = `CHECK COMMITHOOK FOREIGNKEY FUNCTION NOTNULL PRIMARYKEY TRIGGER UNIQUE VTAB
  ROWID PINNED DATATYPE`.split(/\s+/);

/** The methods of a client or a transaction that can fail with an error of SQL. */
const methods = ['execute', 'batch', 'migrate', 'executeMultiple', 'commit', 'transaction'];

type Fetch = (request: Request) => Promise<Response>;

/**
 * Returns a `createClient` whose errors of SQL have `extendedCode` and `rawCode`, as with a local
 * file. Prisma needs them to report a constraint as `P2002`, `P2003` or `P2011`.
 *
 * @param createClient that of `@libsql/client`
 *
 * @example
 * const db = withExtendedCodes(createClient)(config);
 * prismaAdapter.createClient = withExtendedCodes(createClient);
 */
export const withExtendedCodes =
  <Config extends object, Client extends object>(createClient: (config: Config) => Client) =>
  (config: Config): Client => {
    const { fetch: send = fetch } = config as { readonly fetch?: Fetch };
    return wrapMethods(createClient({ ...config, fetch: carryingCodes(send) }));
  };

const carryingCodes =
  (send: Fetch): Fetch =>
  async (request) => {
    const response = await send(request);
    const parse = response.json.bind(response);
    const json = async (): Promise<unknown> => {
      const body = (await parse()) as Partial<Results>;
      for (const { error, response: success } of body.results ?? []) {
        for (const failure of success?.result?.step_errors ?? [error])
          if (failure) failure.code = extendedCodeOf(failure);
      }
      return body;
    };
    return Object.defineProperty(response, 'json', { value: json });
  };

/** Stockade 1.6 sends no extended code, but SQLite's message tells the kind of a constraint. */
const extendedCodeOf = ({ code, message, extended_code: extended }: SqlError): string => {
  if (extended !== undefined || code !== 'SQLITE_CONSTRAINT') return extended ?? code;
  const [, kind] = /^(UNIQUE|NOT NULL|FOREIGN KEY|CHECK) constraint failed/.exec(message) ?? [];
  return kind === undefined ? code : `${code}_${kind.replace(' ', '')}`;
};

/** Changes the object itself, because its methods use private fields, which a proxy would lack. */
const wrapMethods = <Target extends object>(target: Target): Target => {
  for (const name of methods) {
    const method: unknown = Reflect.get(target, name);
    if (typeof method !== 'function') continue;
    Reflect.set(target, name, async (...args: readonly unknown[]) => {
      try {
        const result = await method.apply(target, args);
        return name === 'transaction' ? wrapMethods(result) : result;
      } catch (error) {
        if (error) separateCodes(error as Error);
        throw error;
      }
    });
  }
  return target;
};

const separateCodes = (error: Error & { readonly code?: unknown; rawCode?: number }): void => {
  const [extendedCode, primary = '', detail = ''] =
    /^SQLITE_([A-Z]+)_?(\w*)$/.exec(String(error.code)) ?? [];
  // One method may have called another.
  if (extendedCode === undefined || error.rawCode !== undefined) return;
  const code = `SQLITE_${primary}`;
  const secondByte = primary === 'CONSTRAINT' ? constraintNames.indexOf(detail) + 1 : 0;
  const rawCode = 256 * secondByte + primaryNames.indexOf(primary) + 1;
  // The client has put the code before the message, and in a batch or transaction twice.
  const message = error.message.replace(new RegExp(`^(${extendedCode}: ){1,2}`), `${code}: `);
  if (error.stack !== undefined) error.stack = error.stack.replace(error.message, () => message);
  Object.assign(error, { message, code, extendedCode, rawCode });
  if (error.cause) Object.assign(error.cause, { rawCode });
};
