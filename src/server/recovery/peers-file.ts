// rqlite-compatible quorum recovery. `<data>/raft/peers.json` on each stopped survivor lists the
// remaining members as [{"id", "address", "non_voter"}]. At startup it is applied like `stockade
// recover`, then renamed to peers.info.
import { join } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { textOf } from '#base/text/decode.ts';
import { readConfigurations } from '#config/data-directory/configuration-file.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { peersFilePath } from '#config/data-directory/node-files.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { beginEpoch, planEpoch, type Survivor } from './new-epoch.ts';
import { logDirectory, newestConfiguration, openStoppedLog } from './stopped-node.ts';

const fileBytesMax = 64 * 1024;

const invalidFileError = (path: string, reason: string): CodedError =>
  new CodedError('config_invalid', `${path} cannot be used: ${reason}`, {
    hint: 'Expected format: [{"id": "n1", "address": "host:4002", "non_voter": false}]. Remove the file unless the quorum is lost.',
  });

const peersFile = Type.Array(
  Type.Object(
    {
      id: Type.String({ minLength: 1 }),
      address: Type.String({ pattern: '^([^\\s:]+|\\[[^\\s\\]]+\\]):\\d+$', title: 'host:port' }),
      non_voter: Type.Boolean({ default: false }),
    },
    // A misspelt `non_voter` would make a voter.
    { additionalProperties: false },
  ),
  { minItems: 1 },
);

/** Parses peers.json. @throws CodedError `config_invalid` */
export const parsePeersFile = (path: string, text: string): readonly Survivor[] => {
  const { value } = parseJsonFile(peersFile, text, (reason) => invalidFileError(path, reason));
  const survivors = value.map((peer) => ({
    name: peer.id,
    voter: !peer.non_voter,
    peerAddress: peer.address,
  }));
  if (new Set(survivors.map(({ name }) => name)).size < survivors.length) {
    throw invalidFileError(path, 'it names a node twice');
  }
  return survivors;
};

/**
 * Applies an existing peers.json.
 *
 * @throws CodedError `config_invalid`, `recovery_refused`, or an error from the log
 */
export const applyPeersFile = async (
  directory: string,
  identity: DirectoryIdentity,
  database: OpenWriter,
  { files }: NodeEffects,
  log: Logger,
): Promise<void> => {
  const path = peersFilePath(directory);
  const survivors = parsePeersFile(path, textOf(readPrivateFile(path, fileBytesMax, files), path));
  const stoppedLog = await openStoppedLog(logDirectory(directory));
  try {
    const { recovered } = stoppedLog.log;
    const lastTerm = recovered.terms.at(-1)?.term ?? recovered.compactedTerm;
    const stored = readConfigurations(directory, identity, files);
    const configuration = newestConfiguration(stored, recovered, database);
    const node = { ...configuration, lastIndex: recovered.lastIndex, lastTerm };
    const plan = planEpoch(node, identity.name, survivors);
    await beginEpoch(stoppedLog, recovered, plan);
    const { epoch, fenced, lifted } = plan;
    log.warn({ epoch, fenced, lifted }, 'peers.json applied: starting a new epoch');
  } finally {
    await stoppedLog.close();
  }
  files.rename(path, join(logDirectory(directory), 'peers.info'));
  files.syncDirectory(logDirectory(directory));
};
