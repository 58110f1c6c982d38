// What SQLite's authorizer reports of a statement that is prepared.
import { constants } from 'node:sqlite';

/** Actions of the authorizer, by SQLite's names. */
export const action = {
  read: constants.SQLITE_READ,
  select: constants.SQLITE_SELECT,
  insert: constants.SQLITE_INSERT,
  update: constants.SQLITE_UPDATE,
  delete: constants.SQLITE_DELETE,
  function: constants.SQLITE_FUNCTION,
  recursive: constants.SQLITE_RECURSIVE,
  createIndex: constants.SQLITE_CREATE_INDEX,
  createTable: constants.SQLITE_CREATE_TABLE,
  createTrigger: constants.SQLITE_CREATE_TRIGGER,
  createView: constants.SQLITE_CREATE_VIEW,
  createVirtualTable: constants.SQLITE_CREATE_VTABLE,
  dropIndex: constants.SQLITE_DROP_INDEX,
  dropTable: constants.SQLITE_DROP_TABLE,
  dropTrigger: constants.SQLITE_DROP_TRIGGER,
  dropView: constants.SQLITE_DROP_VIEW,
  dropVirtualTable: constants.SQLITE_DROP_VTABLE,
  alterTable: constants.SQLITE_ALTER_TABLE,
  reindex: constants.SQLITE_REINDEX,
  analyze: constants.SQLITE_ANALYZE,
} as const;
