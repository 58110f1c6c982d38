// Gives the errors of `@libsql/client` the fields that they have with a local file.
//
// Of a server's error, that client keeps only `message` and `code`. So the extended code travels in
// `code`, and each method of the client then moves it to its own field.

import { sqliteCodesOf } from './errors.ts';
import type { Results } from './pipeline.ts';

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
          if (failure) failure.code = failure.extended_code ?? failure.code;
      }
      return body;
    };
    return Object.defineProperty(response, 'json', { value: json });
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
  const codes = sqliteCodesOf(String(error.code));
  // One method may have called another.
  if (codes === undefined || error.rawCode !== undefined) return;
  const { code, extendedCode, rawCode } = codes;
  // The client has put the code before the message, and in a batch or transaction twice.
  const message = error.message.replace(new RegExp(`^(${extendedCode}: ){1,2}`), `${code}: `);
  if (error.stack !== undefined) error.stack = error.stack.replace(error.message, () => message);
  Object.assign(error, { message, code, extendedCode, rawCode });
  if (error.cause) Object.assign(error.cause, { rawCode });
};
