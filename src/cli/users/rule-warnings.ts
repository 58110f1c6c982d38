// Finds table rules that will not do what their author expects. The node analyzes a few statements
// on each table, without running them, and the rules check the results as they would a request.
// These are only warnings, because users are often created before the first migration.

import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import type { AuthorizationOptions, AuthorizationResult } from '#protocol/authorization.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { TableRules } from '#security/auth/table-rules.ts';

type Analyze = (
  texts: readonly string[],
  options: AuthorizationOptions,
) => Promise<readonly AuthorizationResult[]>;

/** @param node the data directory of a running node; without one, nothing is checked */
export const warningsAbout = async (
  { tables }: UserEntry,
  node: string | undefined,
): Promise<readonly string[]> => {
  if (tables === undefined || node === undefined) return [];
  const rules = new TableRules(tables.read ?? [], tables.write ?? [], tables);
  try {
    return await withLocalNode(node, (admin) =>
      findWarnings(rules, (texts, options) =>
        admin.analyze({ ...options, texts, views: rules.views }),
      ),
    );
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return [`the rules were saved, but not compared with the schema: ${error.message}`];
  }
};

/**
 * Prints the grants of views that do not apply, because a migration or an upgrade can end one long
 * after its rule was written.
 *
 * @param node the data directory of a running node; without one, nothing is checked
 */
export const warnOfRefusedViews = async (
  users: readonly UserEntry[],
  node: string | undefined,
): Promise<void> => {
  if (node === undefined) return;
  const names = users.flatMap(({ tables }) => tables?.views ?? []).map(foldCase);
  const views = [...new Set(names)].sort();
  if (views.length === 0) return;
  try {
    const texts = views.map((name) => `SELECT * FROM ${quoteName(name)}`);
    const results = await withLocalNode(node, (admin) => admin.analyze({ texts, views }));
    for (const { username, tables } of users) {
      for (const name of tables?.views ?? []) {
        const result = results[views.indexOf(foldCase(name))];
        if (
          result?.kind === 'allowed' &&
          !result.views?.includes(foldCase(name)) &&
          result.viewProblem !== undefined
        )
          inform(`warning: ${username}: ${result.viewProblem}`);
      }
    }
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    inform(`warning: the granted views were not compared with the schema: ${error.message}`);
  }
};

const findWarnings = async (rules: TableRules, analyze: Analyze): Promise<readonly string[]> => {
  const { read, write } = rules.canonicalForm;
  const names = new Set([...[...read, ...write].filter((name) => name !== '*'), ...rules.views]);
  const warnings: (string | undefined)[] = [];
  for (const name of names) {
    const [query] = await analyze([`SELECT * FROM ${quoteName(name)}`], { describe: true });
    if (query?.kind === 'error') warnings.push(describeError(name, query.message));
    if (query?.kind !== 'allowed') continue;
    const action = rules.deniedAction(query);
    if (rules.views.includes(name) && !query.views?.includes(name)) {
      warnings.push(
        query.viewProblem ?? `${name} is not a view, so --views does not grant it; use --read`,
      );
    } else if (action !== undefined && read.includes(name)) {
      warnings.push(
        `a query of ${name} is refused, because it would ${action}; to grant a view without its tables, use --views`,
      );
    } else if (action !== undefined) {
      warnings.push(
        `${name} can be written but not read, so WHERE and RETURNING are refused; add it to --read`,
      );
    }
    const columns = (query.columns ?? []).map((column) => column.name);
    if (write.includes(name)) warnings.push(await findRefusedWrite(rules, name, columns, analyze));
  }
  return warnings.filter((warning) => warning !== undefined);
};

const describeError = (name: string, message: string): string => {
  if (message !== `no such table: ${name}`) return `${name} cannot be read: ${message}`;
  const advice = name.includes('.') ? '; to hide columns, grant a view with --views' : '';
  return `there is no table or view ${name}${advice}`;
};

/** Describes the first write to a table that its foreign keys or triggers take beyond the rules. */
const findRefusedWrite = async (
  rules: TableRules,
  name: string,
  columns: readonly string[],
  analyze: Analyze,
): Promise<string | undefined> => {
  const table = quoteName(name);
  const writes = [
    { label: `a delete from ${name}`, text: `DELETE FROM ${table}` },
    { label: `an insert into ${name}`, text: `INSERT INTO ${table} DEFAULT VALUES` },
    ...columns.map((column) => ({
      label: `an update of ${name}.${column}`,
      text: `UPDATE ${table} SET ${quoteName(column)} = NULL`,
    })),
  ];
  const deniedActions = async (options: AuthorizationOptions) =>
    (
      await analyze(
        writes.map(({ text }) => text),
        options,
      )
    ).map((result) => (result.kind === 'allowed' ? rules.deniedAction(result) : undefined));
  // libSQL's protocol always enforces foreign keys. The other routes follow the cluster's setting.
  const withKeys = await deniedActions({ foreignKeys: true });
  const at = withKeys.findIndex((action) => action !== undefined);
  const write = writes[at];
  if (write === undefined) return undefined;
  const reason = `because it would ${withKeys[at]}`;
  if ((await deniedActions({}))[at] !== undefined) return `${write.label} is refused, ${reason}`;
  return `${write.label} is refused for libSQL clients, ${reason}. At /db/execute it succeeds and leaves orphans, because db.foreignKeys is off`;
};
