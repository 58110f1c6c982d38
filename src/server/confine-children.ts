// Applies a node's `node.confinement`.
import type { NodeConfig } from '#config/config.ts';
import {
  applyConfinement,
  type MissingProtection,
  missingProtections,
} from '#confinement/protections.ts';
import { confinementSupport } from '#confinement/support.ts';

const secretsOf = ({ node, peer, http, auth, audit }: NodeConfig): readonly string[] => [
  node.data,
  peer.key,
  http.key,
  auth.file,
  audit.file,
];

/** Returns the missing protections. @throws CodedError `config_invalid` if they are required */
export const confineChildren = (config: NodeConfig): readonly MissingProtection[] =>
  applyConfinement(config.node.confinement, secretsOf(config));

/** The part `confinement` of `/status`. */
export const confinementStatus = (config: NodeConfig) => ({
  mode: config.node.confinement,
  missing: missingProtections(confinementSupport(), secretsOf(config)),
});
