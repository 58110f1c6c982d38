// A restore takes rows as they are. One without its parent is later adopted by whichever new row
// gets the parent's key, so the operator has to know.

import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { type ApiClient, workTimeoutMs } from '#cli/client/api-client.ts';

const orphansSql = `SELECT count(*) || ' in ' || "table" FROM pragma_foreign_key_check GROUP BY "table"`;

interface QueryResult {
  readonly error?: string;
  readonly values?: readonly (readonly string[])[];
}

const findOrphans = async (client: ApiClient): Promise<QueryResult> => {
  const body = JSON.stringify([orphansSql]);
  try {
    const text = await client.request({ path: '/db/query', body, timeoutMs: workTimeoutMs });
    const response = JSON.parse(text) as QueryResult & { readonly results?: QueryResult[] };
    return response.results?.[0] ?? response;
  } catch (error) {
    // The data is loaded, so the command must not fail.
    if (error instanceof CodedError) return { error: error.message };
    throw error;
  }
};

/** Reports the rows of the cluster that refer to a missing parent. */
export const warnOfOrphans = async (client: ApiClient): Promise<void> => {
  const { error, values = [] } = await findOrphans(client);
  if (error !== undefined) report(`warning: the data could not be checked for orphans: ${error}`);
  if (values.length === 0) return;
  report(
    `warning: the data has orphans, which refer to a missing parent: ${values.join(', ')}. PRAGMA foreign_key_check lists them`,
  );
};
