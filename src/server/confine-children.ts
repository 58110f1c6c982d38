// Applies a node's `node.confinement`.

import { applyConfinement, type MissingProtection } from '#base/confinement/protections.ts';
import type { NodeConfig } from '#config/config.ts';

const secretsOf = ({ node, peer, http, auth, audit }: NodeConfig): readonly string[] => [
  node.data,
  peer.key,
  http.key,
  auth.file,
  audit.file,
];

/** Found once, because that looks at paths outside the data directory. */
let missing: readonly MissingProtection[] = [];

/** Returns the missing protections. @throws CodedError `config_invalid` if they are required */
export const confineChildren = (config: NodeConfig): readonly MissingProtection[] => {
  missing = applyConfinement(config.node.confinement, secretsOf(config));
  return missing;
};

/** The part `confinement` of `/status`. */
export const confinementStatus = (config: NodeConfig) => ({
  mode: config.node.confinement,
  missing,
});
