// Validates the schema of an untrusted database file by authorizing each object's definition.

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

/** Creates the error for an invalid file; `reason` completes its sentence. */
export type Refuse = (reason: string) => CodedError;

/** Whether an object is internal to SQLite or Stockade. */
const isOwn = (object: StoredObject): boolean => {
  const { type, table } = object;
  if (isVirtual(object)) return false;
  return (
    (type === 'table' && /^sqlite_(?:sequence|stat[134])$/.test(table)) ||
    ((type === 'table' || type === 'index') && isInternalName(folded(table)))
  );
};

/** Keywords that no virtual table module uses in its shadow tables. */
const notInShadows = new Set(['AS', 'GENERATED', 'CHECK', 'DEFAULT', 'REFERENCES', 'COLLATE']);

/** Shadow tables are recognized by name and skip the authorizer, so they are checked here. */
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
      throw refuse(`its table ${name} does not match its virtual table`);
    }
  }
  const names = new Set(shadows.map(({ name }) => name));
  return objects.filter(({ type, name }) => type !== 'table' || !names.has(name));
};

/**
 * Validates the schema, and returns its triggers, views and virtual tables for logging.
 *
 * @param isReplicated the cluster already has this schema, perhaps from an earlier version
 * @throws the error from `refuse` for the first object that is not allowed
 */
export const checkSchema = (
  engine: Engine,
  refuse: Refuse,
  isReplicated = false,
): readonly string[] => {
  const rows = inLoadOrder(withoutShadows(objectsOf(engine), refuse).filter((row) => !isOwn(row)));
  const authorizer = new Authorizer([], { origin: isReplicated ? 'snapshot' : 'file' });
  try {
    const texts = rows.map(({ sql }) => sql);
    for (const [at, authorization] of authorizer.authorize({ texts }).entries()) {
      if (authorization.kind === 'allowed' && authorization.access === 'schema') continue;
      const name = String(rows[at]?.name);
      throw refuse(`its schema holds ${name}, which is not allowed: ${reasonOf(authorization)}`);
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
      return 'it does not create an object';
    case 'refused':
      return authorization.reason;
    case 'error':
      return authorization.message;
  }
};
