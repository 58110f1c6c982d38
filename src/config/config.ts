// Loads a node's configuration. Precedence: flags, environment, file, defaults. An unknown key is
// an error that suggests the closest known key.

import { dirname, join, resolve } from 'node:path';
import { closest } from 'fastest-levenshtein';
import { CodedError } from '#base/errors.ts';
import { followLink } from '#base/io/file-system.ts';
import { parseYaml } from '#base/io/yaml-text.ts';
import { describeSchema, matches } from '#base/json/schema.ts';
import { expandSize } from '#base/text/size.ts';
import { settingsIn } from '#db/storage/cluster-settings.ts';
import { refuseConflicts } from './conflicts.ts';
import { withMemoryBudget } from './node-memory.ts';
import { type Address, nextPort, requireDistinctAddresses } from './own-addresses.ts';
import { targetVariable } from './process-environment.ts';
import {
  configError,
  invalidValue,
  isSize,
  ListSetting,
  type Section,
  Setting,
} from './setting.ts';
import { environmentNameOf, type Settings, sections, settings } from './settings.ts';

/** A node's settings as in settings.ts, with the defaults that depend on other settings. */
export type NodeConfig = Settings & {
  /** If `node.data` was set to a symbolic link, `data` is its target and `namedData` the link. */
  readonly node: { readonly namedData: string };
  readonly http: { readonly advertise: Address };
  readonly peer: { readonly advertise: Address };
  readonly join: { readonly listen: Address };
  readonly audit: { readonly file: string };
  /** What the operator wrote for each setting that is set, by key. A URL may hold a secret. */
  readonly givenTexts: Readonly<Record<string, string>>;
};

/** Configuration sources, highest precedence first. */
export interface ConfigSources {
  /** Command-line settings such as `--http.listen=...`, by key. */
  readonly flags: ReadonlyMap<string, string>;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Path and text of the configuration file. */
  readonly file: { readonly path: string; readonly text: string } | undefined;
  /** The nodes among which the default memory budget is divided; 1 unless given. */
  readonly nodesOnMachine?: number | undefined;
}

/** @throws CodedError `config_invalid`, naming the setting and its valid values */
export const parseConfig = (sources: ConfigSources): NodeConfig => {
  const { flags, environment, file, nodesOnMachine = 1 } = sources;
  const fromFile = file === undefined ? [] : fileValues(file.path, file.text);
  const texts = new Map([...fromFile, ...environmentValues(environment), ...flags]);
  for (const [key, text] of texts) if (isSize(key)) texts.set(key, expandSize(text));
  for (const [key, text] of texts) checkValue(key, text);

  const directory = file === undefined ? process.cwd() : dirname(resolve(file.path));
  const convert = (node: Section[string], path: readonly string[]): unknown => {
    if (node instanceof Setting) {
      const key = path.join('.');
      return node.convert(texts.get(key) ?? String(node.schema.default ?? ''), { key, directory });
    }
    const entries = Object.entries(node);
    return Object.fromEntries(
      entries.map(([name, inner]) => [name, convert(inner, [...path, name])]),
    );
  };
  const given = convert(sections, []) as Settings;
  const config = withDependentDefaults(
    withMemoryBudget(given, (key) => texts.has(key), nodesOnMachine),
  );

  const { http, peer } = config;
  requireDistinctAddresses({ http: http.listen, peer: peer.listen, join: config.join.listen });
  refuseConflicts(config);
  return { ...config, givenTexts: Object.fromEntries(texts) };
};

const withDependentDefaults = (given: Settings): Omit<NodeConfig, 'givenTexts'> => {
  const { http, peer, audit } = given;
  const node = { ...given.node, data: followLink(given.node.data), namedData: given.node.data };
  return {
    ...given,
    node,
    http: { ...http, advertise: http.advertise ?? http.listen },
    peer: { ...peer, advertise: peer.advertise ?? peer.listen },
    join: { ...given.join, listen: given.join.listen ?? nextPort(peer.listen) },
    audit: { ...audit, file: audit.file ?? join(node.data, 'audit', 'audit.log') },
  };
};

const unknownSetting = (key: string): CodedError =>
  configError(`there is no setting ${key}`, `Did you mean ${closest(key, [...settings.keys()])}?`);

/** Flags and variables are text, so a number or boolean is recognized by the setting's type. */
const checkValue = (key: string, text: string): void => {
  const schema = settings.get(key)?.schema;
  if (schema === undefined) throw unknownSetting(key);
  // A list is JSON, which its setting checks.
  if (schema.type === 'array') return;
  let value: unknown = text;
  if (schema.type === 'integer' && /^\d+$/.test(text)) value = Number(text);
  if (schema.type === 'boolean' && /^(?:true|false)$/.test(text)) value = text === 'true';
  const { default: _, ...rule } = schema;
  if (matches(rule, value)) return;
  const units = isSize(key) && typeof value === 'string' ? ', or a size such as 512MiB or 2GB' : '';
  throw invalidValue(key, text, describeSchema(schema) + units);
};

/** The settings in a file as it has them, by dotted key. @throws CodedError `config_invalid` */
export const fileValues = (path: string, text: string): [string, string][] => {
  let document: unknown;
  try {
    document = parseYaml(text);
  } catch (cause) {
    throw new CodedError('config_invalid', `${path} is not YAML`, {
      cause,
      hint: cause instanceof Error ? cause.message : 'Check its syntax.',
    });
  }
  return flatten('', document ?? {}, path);
};

const flatten = (prefix: string, value: unknown, path: string): [string, string][] => {
  if (settings.get(prefix)?.schema.type === 'array') return [[prefix, JSON.stringify(value)]];
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) {
    return Object.entries(value).flatMap(([key, inner]) =>
      flatten(prefix === '' ? key : `${prefix}.${key}`, inner, path),
    );
  }
  if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') {
    return [[prefix, String(value)]];
  }
  // A section in which every setting is commented out.
  if (value === null && [...settings.keys()].some((key) => key.startsWith(`${prefix}.`))) return [];
  const isList = Array.isArray(value) && value.every((item) => typeof item === 'string');
  if (isList && settings.get(prefix) instanceof ListSetting) return [[prefix, value.join()]];
  if (!settings.has(prefix) && prefix !== '') throw unknownSetting(prefix);
  throw configError(
    `${prefix} in ${path} must be a string or a number`,
    'Give it one plain value.',
  );
};

type Environment = ConfigSources['environment'];

const keysByVariable = new Map([...settings.keys()].map((key) => [environmentNameOf(key), key]));

/** Kubernetes sets these for every Service whose name starts with `stockade`. */
const isServiceLink = (name: string, value: string): boolean =>
  /_SERVICE_(?:HOST$|PORT)|_PORT_\d+_(?:TCP|UDP|SCTP)/.test(name) ||
  (name.endsWith('_PORT') && /^(?:tcp|udp|sctp):\/\//.test(value));

/** The `STOCKADE_` variables that are neither settings nor set by Kubernetes. */
export const unknownVariables = (environment: Environment): readonly string[] =>
  Object.entries(environment)
    .filter(([name, value]) => value !== undefined && !isServiceLink(name, value))
    .map(([name]) => name)
    .filter((name) => name !== targetVariable)
    .filter((name) => name.startsWith('STOCKADE_') && !keysByVariable.has(name));

const environmentValues = (environment: Environment): [string, string][] => {
  const known = [...keysByVariable.keys()];
  // An unknown name inside a section is a misspelt setting. Others may belong to other programs.
  const sections = new Set(known.map((name) => name.split('_')[1]));
  const misspelt = unknownVariables(environment).find((name) => sections.has(name.split('_')[1]));
  if (misspelt !== undefined) {
    throw configError(
      `the environment variable ${misspelt} does not match any setting`,
      `Did you mean ${closest(misspelt, known)}?`,
    );
  }
  return [...keysByVariable].flatMap(([name, key]): [string, string][] => {
    const value = environment[name];
    return value === undefined ? [] : [[key, value]];
  });
};

/** `host:port`, with brackets around an IPv6 address. */
export const formatAddress = ({ host, port }: Address): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;

/** Whether an encoded cluster record says that the operator has asked for foreign keys. */
export const asksForForeignKeys = (clusterRecord: Uint8Array): boolean => {
  const settings = settingsIn(clusterRecord);
  return settings?.foreignKeys === true && !settings.areKeysUnasked;
};
