// Validates the schema of an untrusted database file by authorizing each object's definition.

import type { CodedError } from '#base/errors.ts';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { foldCase } from '#db/sql/names.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import {
  inLoadOrder,
  isVirtual,
  objectsOf,
  type StoredObject,
  tablesAmong,
} from '#db/sqlite/schema-objects.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';

/** Creates the error for an invalid file; `reason` is appended to the message. */
export type ErrorFactory = (reason: string) => CodedError;

/** Whether an object is internal to SQLite or Stockade. */
const isInternal = (object: StoredObject): boolean => {
  const { type, table } = object;
  if (isVirtual(object)) return false;
  return (
    (type === 'table' && /^sqlite_(?:sequence|stat[134])$/.test(table)) ||
    ((type === 'table' || type === 'index') && isInternalName(foldCase(table)))
  );
};

/** Keywords that no virtual table module uses in its shadow tables. */
const nonShadowKeywords = new Set(['AS', 'GENERATED', 'CHECK', 'DEFAULT', 'REFERENCES', 'COLLATE']);

/** Shadow tables are recognized by name and skip the authorizer, so they are checked here. */
const withoutShadows = (
  objects: readonly StoredObject[],
  createError: ErrorFactory,
): readonly StoredObject[] => {
  const shadows = tablesAmong(objects).filter(({ kind }) => kind === 'shadow');
  const triggers = objects.filter(({ type }) => type === 'trigger');
  const tablesWithTriggers = new Set(triggers.map(({ table }) => foldCase(table)));
  for (const { name, sql } of shadows) {
    const isAltered = tokensOf(sql).some((token) => nonShadowKeywords.has(keywordOf(sql, token)));
    if (isAltered || tablesWithTriggers.has(foldCase(name))) {
      throw createError(`its table ${name} does not match its virtual table`);
    }
  }
  const names = new Set(shadows.map(({ name }) => name));
  return objects.filter(({ type, name }) => type !== 'table' || !names.has(name));
};

/**
 * Validates the schema, and returns its triggers, views and virtual tables for logging.
 *
 * @param isReplicated the cluster already has this schema, perhaps from an earlier version
 * @throws the error from `createError` for the first object that is not allowed
 */
export const checkSchema = (
  engine: Engine,
  createError: ErrorFactory,
  isReplicated = false,
): readonly string[] => {
  const rows = inLoadOrder(
    withoutShadows(objectsOf(engine), createError).filter((row) => !isInternal(row)),
  );
  const authorizer = new Authorizer([], { origin: isReplicated ? 'snapshot' : 'file' });
  try {
    const texts = rows.map(({ sql }) => sql);
    for (const [at, authorization] of authorizer.authorize({ texts }).entries()) {
      if (authorization.kind === 'allowed' && authorization.access === 'schema') continue;
      const name = String(rows[at]?.name);
      throw createError(
        `its schema holds ${name}, which is not allowed: ${reasonOf(authorization)}`,
      );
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
