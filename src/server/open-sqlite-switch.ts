// Connects the switch to a newer SQLite to a node's peers, its writer, and a reader for the check.

import { CodedError } from '#base/errors.ts';
import { newestSqlite } from '#base/sqlite-versions.ts';
import type { Members } from '#cluster/membership/members.ts';
import { SqliteSwitch, type SqliteSwitchOptions } from '#cluster/membership/sqlite-switch.ts';
import type { Peers } from '#cluster/peers/peers.ts';
import { startReaderProcess } from '#db/workers/reader/reader-process.ts';
import { encodeSqliteSwitch } from '#protocol/maintenance-codec.ts';
import type { WritePath } from '#replication/write-path.ts';
import { errorMessageOf, ownWriteOf } from './maintenance.ts';

interface Options extends Pick<SqliteSwitchOptions, 'mayPropose' | 'tasks'> {
  readonly self: string;
  readonly directory: string;
  readonly members: Pick<Members, 'all'>;
  readonly peers: Pick<Peers, 'engines' | 'transport'>;
  readonly writes: Pick<WritePath, 'submit' | 'feed'>;
}

const findDamage = async (directory: string, sqlite: string, signal: AbortSignal) => {
  const { promise, resolve, reject } = Promise.withResolvers<readonly string[]>();
  const fail = (reason: string): void =>
    reject(new CodedError('storage_failed', `the check of the database failed: ${reason}`));
  const reader = startReaderProcess(
    { directory, sqlite },
    {
      onReady: () => void reader.calls.checkIndexes().then(resolve, reject),
      onFailed: fail,
      onExit: (reason) => fail(reason || 'its process exited'),
    },
  );
  const cancel = (): void => fail('it was cancelled');
  signal.addEventListener('abort', cancel);
  try {
    return await promise;
  } finally {
    signal.removeEventListener('abort', cancel);
    reader.kill();
  }
};

export const openSqliteSwitch = (options: Options): SqliteSwitch => {
  const { self, directory, members, peers, writes, mayPropose, tasks } = options;
  const { engines, transport } = peers;
  writes.feed.on('engine', ({ fingerprint }) => {
    engines.own = fingerprint;
  });
  return new SqliteSwitch({
    newest: newestSqlite,
    current: () => writes.feed.engine?.sqlite ?? newestSqlite,
    mayPropose,
    otherMembers: () => members.all.map(({ name }) => name).filter((name) => name !== self),
    versionsOf: (name) => (transport.isUp(name) ? engines.sqliteVersionsOf(name) : []),
    findDamage: (version, signal) => findDamage(directory, version, signal),
    propose: async (version) => {
      const problem = errorMessageOf(await writes.submit(ownWriteOf(encodeSqliteSwitch(version))));
      if (problem !== undefined) throw new CodedError('not_ready', problem);
    },
    tasks,
  });
};
