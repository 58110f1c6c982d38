// Configurations for tests of the components that take a section of one.
import { type NodeConfig, parseConfig } from '#config/config.ts';

/** Sets only what has no default. */
export const minimalYaml = `
node: { name: n1, data: data }
http: { certificate: https.crt, key: https.key }
peer: { certificate: peer.crt, key: peer.key, ca: ca.crt }
auth: { file: /etc/auth.json }
`;

/** The defaults, overridden by `flags`. */
export const configWith = (flags: Readonly<Record<string, string>> = {}): NodeConfig =>
  parseConfig({
    flags: new Map(Object.entries(flags)),
    environment: {},
    file: { path: '/srv/stockade/node.yaml', text: minimalYaml },
  });

export const queueDefaults = configWith().queue;
