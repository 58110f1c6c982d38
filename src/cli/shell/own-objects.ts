// Lets `.tables` and `.indexes` work for a user whose table rules hide sqlite_schema.

import type { ApiClient } from '#cli/client/api-client.ts';
import { quoteString } from '#db/sql/names.ts';
import type { TableRules } from '#security/auth/table-rules.ts';

/**
 * A table or subquery with the `type`, `name` and `tbl_name` of the objects that the user may see.
 *
 * @throws CodedError if the server is unreachable or rejects the credentials
 */
export const objectsSql = async (client: ApiClient): Promise<string> => {
  const { tables: rules } = JSON.parse(await client.request({ path: '/whoami' })) as {
    readonly tables?: TableRules['canonicalForm'];
  };
  if (rules === undefined || rules.schema === true || rules.read.some(includesSchemaTable))
    return 'sqlite_schema';
  const tables = [...new Set([...rules.read, ...rules.write])].filter(
    (name) => name !== '*' && !name.startsWith('sqlite_'),
  );
  const views = (rules.views ?? []).filter((name) => !tables.includes(name));
  const queries = [
    'SELECT NULL AS type, NULL AS name, NULL AS tbl_name WHERE false',
    ...tables.map(quoteString).map(
      (table) => `SELECT * FROM (SELECT 'table', name, name FROM pragma_table_list(${table})
        UNION ALL SELECT 'index', name, ${table} FROM pragma_index_list(${table}))`,
    ),
    // A pragma on a view whose grant does not apply would get the whole query refused.
    ...views.map(quoteString).map((view) => `SELECT 'view', ${view}, ${view}`),
  ];
  return `(${queries.join(' UNION ALL ')})`;
};

const includesSchemaTable = (rule: string): boolean => rule === '*' || rule === 'sqlite_master';
