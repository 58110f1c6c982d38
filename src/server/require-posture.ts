// A node that starts knocks at its own peer port as a stranger would: whoever gets in stops the
// start. Must run before anything is served.

import type { NodeConfig } from '#config/config.ts';
import type { DirectoryIdentity } from '#data-directory/identity-file.ts';
import { CodedError } from '#errors.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { type OwnKnocks, type Probe, provePosture } from '#transport/tls-self-test.ts';

const described: Readonly<Record<Probe, string>> = {
  'plain-tcp': 'plain TCP',
  'no-certificate': 'no certificate',
  'foreign-certificate': 'a foreign certificate',
  'tls-1.2': 'TLS 1.2',
};

/** @throws CodedError `internal` when the port lets a stranger in or cannot be reached */
export const requirePosture = async (
  {
    config,
    effects,
    log,
  }: {
    readonly config: NodeConfig;
    readonly effects: NodeEffects;
    readonly log: Logger;
  },
  { cluster, name }: DirectoryIdentity,
  material: PeerMaterial,
  port: number,
  knocks: OwnKnocks,
): Promise<void> => {
  const probed = await provePosture({
    host: config.peer.listen.host,
    port,
    cluster,
    self: name,
    material,
    nowMs: effects.clock.wallMs(),
    knocks,
  });
  await knocks.heard();
  const wrong = probed.filter(({ outcome }) => outcome !== 'refused');
  if (wrong.length === 0) {
    const refused = probed.map(({ probe }) => described[probe]).join(', ');
    log.info({ refused }, 'posture proved: the peer port refused this node as a stranger');
    return;
  }
  const what = wrong.map(({ probe, outcome }) => `${probe} ${outcome}`).join(', ');
  throw new CodedError('internal', `the peer port does not refuse strangers: ${what}`, {
    hint: 'This node must not serve like this; report it as a security fault.',
  });
};
