// Turns the settings that a new voter has received into its node.yaml and its store file.

import { withYamlValues } from '#base/io/yaml-text.ts';
import { parseMessage } from '#base/json/schema.ts';
import { joinSettingsSchema } from '#cluster/join/join-settings.ts';
import { scopeOf } from '#config/scopes.ts';
import { settings } from '#config/settings.ts';

export const storeFileName = 'backups.json';
const storeCaName = 'backups-ca.crt';

export interface AdoptedSettings {
  /** The text of node.yaml. */
  readonly config: string;
  /** The files that it refers to, by their names in its directory. */
  readonly files: ReadonlyMap<string, string>;
  /** For the operator: what was copied, and what is left to do. */
  readonly notes: readonly string[];
}

/**
 * @param ownConfig the text of node.yaml with only the node's own settings
 * @param offer `JoinSettings` as JSON.
 */
export const adoptSettings = (ownConfig: string, offer: string | undefined): AdoptedSettings => {
  const offered = parseMessage(joinSettingsSchema, offer ?? '');
  if (offered === undefined) {
    const note =
      'NOT copied: the settings of the cluster, because the admitting voter runs another release. Add backup.auto and your other settings to node.yaml, and restart this node';
    return { config: ownConfig, files: new Map(), notes: [note] };
  }
  const values = new Map<string, unknown>();
  const missing = [...offered.missing];
  // This node decides what is safe to copy. A later release may also send keys that it lacks.
  for (const { key, text } of offered.copied) {
    if (scopeOf(key) === 'cluster') values.set(key, yamlValueOf(key, text));
    else missing.push(key);
  }
  const { store } = offered;
  if (store !== undefined) values.set('backup.auto.store', storeFileName);

  const omissions: string[] = [];
  if (missing.length > 0) {
    omissions.push(
      `NOT copied to node.yaml: ${missing.join(', ')}. Set them as on the other voters, and restart this node`,
    );
  }
  if (store !== undefined && store.missing.length > 0) {
    omissions.push(
      `NOT copied to ${storeFileName}: ${store.missing.join(', ')}. Set them as on the other voters`,
    );
  }
  const copies = values.size > 0 ? [`copied to node.yaml: ${[...values.keys()].join(', ')}`] : [];
  if (store?.file.type === 'directory') {
    copies.push(`${JSON.stringify(store.file.path)} must be the storage that all voters share`);
  }
  // The terminal's output is soon gone, so the file says what is missing too.
  const comments = omissions.map((line) => `# ${line}.\n`).join('');
  return {
    config: withYamlValues(ownConfig, values) + comments,
    files: store === undefined ? new Map() : storeFiles(store),
    notes: [...copies, ...omissions],
  };
};

/** Numbers and booleans are written without quotes, as the published schema expects. */
const yamlValueOf = (key: string, text: string): unknown => {
  if (settings.get(key)?.schema.type === 'string') return text;
  if (/^\d+$/.test(text)) return Number(text);
  return text === 'true' || text === 'false' ? text === 'true' : text;
};

/** A store file and the CA of its endpoint, by their names in a node's directory. */
export const storeFiles = (store: {
  readonly file: object;
  readonly ca?: string | undefined;
}): Map<string, string> => {
  const { file, ca } = store;
  const content = { ...file, ...(ca !== undefined && { ca: storeCaName }) };
  const files = new Map([[storeFileName, `${JSON.stringify(content, null, 2)}\n`]]);
  if (ca !== undefined) files.set(storeCaName, ca);
  return files;
};
