// The shell against the table of cases that all our clients share.
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import type { CallError } from '#base/repeat-rule.ts';
import { ApiClient } from '#cli/client/api-client.ts';
import { StreamConnection } from '#cli/shell/stream-connection.ts';
import { runCases, type Trial } from '#test/clients/cases.ts';

const [select, insert] = ['SELECT 1', 'INSERT INTO t VALUES (1)'];

const statementsByCall = {
  read: [select, select],
  write: [select, insert],
  begin: [select, 'BEGIN'],
  step: ['BEGIN', insert],
  commit: ['BEGIN', 'COMMIT'],
  rollback: ['BEGIN', 'ROLLBACK'],
};

/** The shell's errors have the codes of the commands, and that of the table as their cause. */
const codeOf = (error: unknown): string => {
  if (!(error instanceof CodedError)) return (error as CallError).code;
  return error.code === 'transaction_ended' ? 'TRANSACTION_CLOSED' : codeOf(error.cause);
};

const perform = async ({ call, isFirst, url, ca, token, timeoutMs }: Trial): Promise<string> => {
  const client = new ApiClient({
    url: new URL(url),
    ca: readFileSync(ca, 'utf8'),
    authorization: `Bearer ${token}`,
    certificate: undefined,
    credentialsHint: '',
  });
  const connection = new StreamConnection(client, true, { timeoutMs });
  try {
    for (const sql of statementsByCall[call].slice(isFirst ? 1 : 0)) {
      const result = await connection.run(sql, { level: 'weak' });
      if (result.kind === 'failed') return result.message;
    }
    return 'ok';
  } catch (error) {
    return codeOf(error);
  } finally {
    client.close();
  }
};

test('the shell follows the table of cases', (t) =>
  runCases(t, perform, { path: '/db/repeatable?level=weak' }));
