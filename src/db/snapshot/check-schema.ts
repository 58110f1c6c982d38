// Judges the schema of a database file that was not made here, object by object, as if a user were
// to make each of them.

import { Authorizer } from '#db/authorizer/authorizer.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import {
  inLoadOrder,
  isVirtual,
  objectsOf,
  type StoredObject,
  tablesAmong,
} from '#db/sqlite/schema-objects.ts';
import type { CodedError } from '#errors.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { folded } from '#sql/names.ts';
import { isInternalName } from '#sql/statement-class.ts';
import { keywordOf, tokensOf } from '#sql/tokenizer.ts';

/** Makes the error for what is wrong with a file; `why` is the end of a sentence. */
export type Refuse = (why: string) => CodedError;

/** SQLite's and this program's own. */
const isOwn = (object: StoredObject): boolean => {
  const { type, table } = object;
  if (isVirtual(object)) return false;
  return (
    (type === 'table' && /^sqlite_(?:sequence|stat[134])$/.test(table)) ||
    ((type === 'table' || type === 'index') && isInternalName(folded(table)))
  );
};

/** What the modules of virtual tables never write into the tables that they keep for themselves. */
const notInShadows = new Set(['AS', 'GENERATED', 'CHECK', 'DEFAULT', 'REFERENCES', 'COLLATE']);

/** A table is taken for a shadow by its name alone, and the guard judges none. */
const withoutShadows = (
  objects: readonly StoredObject[],
  refuse: Refuse,
): readonly StoredObject[] => {
  const shadows = tablesAmong(objects).filter(({ kind }) => kind === 'shadow');
  const triggers = objects.filter(({ type }) => type === 'trigger');
  const triggered = new Set(triggers.map(({ table }) => folded(table)));
  for (const { name, sql } of shadows) {
    const isOdd = tokensOf(sql).some((token) => notInShadows.has(keywordOf(sql, token)));
    if (isOdd || triggered.has(folded(name))) {
      throw refuse(`its table ${name} is not as the virtual table would have made it`);
    }
  }
  const names = new Set(shadows.map(({ name }) => name));
  return objects.filter(({ type, name }) => type !== 'table' || !names.has(name));
};

/**
 * Objects that run by themselves (triggers, views, virtual tables), for the log of this node.
 *
 * @param standing the cluster has this schema already, perhaps since an earlier version
 * @throws what `refuse` makes for the first object that the guard refuses
 */
export const checkSchema = (
  engine: Engine,
  refuse: Refuse,
  standing = false,
): readonly string[] => {
  const rows = inLoadOrder(withoutShadows(objectsOf(engine), refuse).filter((row) => !isOwn(row)));
  const authorizer = new Authorizer([], { origin: standing ? 'snapshot' : 'file' });
  try {
    const texts = rows.map(({ sql }) => sql);
    for (const [at, authorization] of authorizer.authorize({ texts }).entries()) {
      if (authorization.kind === 'allowed' && authorization.access === 'schema') continue;
      const name = String(rows[at]?.name);
      throw refuse(`its schema holds ${name}, which the authorizer refuses: ${reasonOf(authorization)}`);
    }
  } finally {
    authorizer.close();
  }
  return rows
    .filter((row) => row.type === 'trigger' || row.type === 'view' || isVirtual(row))
    .map(({ type, name }) => `${type} ${name}`);
};

const reasonOf = (authorization: AuthorizationResult): string => {
  switch (authorization.kind) {
    case 'allowed':
      return 'it makes nothing';
    case 'refused':
      return authorization.reason;
    case 'error':
      return authorization.message;
  }
};
