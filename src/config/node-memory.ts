// A node's memory budget, and the limits that follow from it. server/resources/memory-watch.ts
// enforces it.

import { containerBytes, machineBytes } from '#base/io/machine-memory.ts';
import { accountBytesMax, readerProcessesMax } from '#base/limits.ts';
import { configError } from './setting.ts';
import type { Settings } from './settings.ts';

const mib = 1024 * 1024;

/** The smallest budget with which a node works well. */
export const nodeMemoryBytesMin = 384 * mib;
/** Without a container's limit, nodes leave half of the machine to the page cache and others. */
const machineShare = 0.5;
const machineShareBytesMin = 512 * mib;

/** The node, its writer and one API server under load. */
const baseBytes = 256 * mib;
/** A reader that runs small statements, and the budget that justifies an API server. */
const bytesPerReader = 32 * mib;
const bytesPerApiServer = 512 * mib;

const defaultBudget = (nodes: number): number => {
  const container = containerBytes();
  if (container !== undefined) return Math.floor(container / nodes);
  return Math.max(machineShareBytesMin, Math.floor((machineBytes() * machineShare) / nodes));
};

/** @throws CodedError `config_invalid` if a node cannot run in `bytes` */
export const requireUsableBudget = (bytes: number): void => {
  if (bytes >= nodeMemoryBytesMin) return;
  throw configError(
    `a memory budget (node.memoryBytes) of ${bytes} bytes is below the minimum of ${nodeMemoryBytesMin}`,
    `Give each node at least ${inMib(nodeMemoryBytesMin)}.`,
  );
};

/**
 * Fills in the budget, and lowers the default limits of one read or write to half of it.
 *
 * @param isSet whether the operator set a key
 * @param nodes the nodes that share the machine or the container
 * @throws CodedError `config_invalid`
 */
export const withMemoryBudget = (
  settings: Settings,
  isSet: (key: string) => boolean,
  nodes: number,
): Settings => {
  const { node, db } = settings;
  if (node.memoryBytes > 0) requireUsableBudget(node.memoryBytes);
  const memoryBytes = node.memoryBytes || defaultBudget(nodes);
  const half = Math.floor(Math.max(memoryBytes, nodeMemoryBytesMin) / 2);
  const limitOf = (name: 'readMemoryBytes' | 'writeMemoryBytes'): number =>
    isSet(`db.${name}`) ? db[name] : Math.min(db[name], half);
  return {
    ...settings,
    node: { ...node, memoryBytes },
    db: {
      ...db,
      readMemoryBytes: limitOf('readMemoryBytes'),
      writeMemoryBytes: limitOf('writeMemoryBytes'),
    },
  };
};

/** Half of the cores that the node and the writer leave free, between one and eight. */
export const apiServerCount = ({ node }: Settings, cores: number): number =>
  Math.max(1, Math.floor(Math.min(8, (cores - 2) / 2, node.memoryBytes / bytesPerApiServer)));

/** The memory account of one API server. When all are full, they take a quarter of the budget. */
export const accountBytesOf = (settings: Settings, cores: number): number => {
  const bytes = Math.max(settings.node.memoryBytes, nodeMemoryBytesMin) / 16;
  return Math.min(accountBytesMax, Math.floor(bytes / apiServerCount(settings, cores)));
};

const fittingReaders = (settings: Settings, cores: number): number => {
  const bytes = Math.max(settings.node.memoryBytes, nodeMemoryBytesMin) - baseBytes;
  const count = Math.floor(bytes / apiServerCount(settings, cores) / bytesPerReader);
  return Math.min(count, readerProcessesMax);
};

/** All readers of one API server. */
export const readerProcessCount = (settings: Settings, cores: number): number =>
  Math.max(settings.db.readers, fittingReaders(settings, cores));

/** A message for each setting that does not fit the budget. */
export const memoryWarnings = (settings: Settings, cores: number): readonly string[] => {
  const { node, db } = settings;
  const budget = `the memory budget of ${inMib(node.memoryBytes)} (node.memoryBytes)`;
  const workBytes = Math.max(node.memoryBytes, nodeMemoryBytesMin);
  const workBytesMax = Math.max(workBytes / 2, workBytes - baseBytes);
  const fits = {
    'db.readMemoryBytes': db.readMemoryBytes <= workBytesMax,
    'db.writeMemoryBytes': db.writeMemoryBytes <= workBytesMax,
    'db.readers': db.readers <= fittingReaders(settings, cores),
  };
  const warnings = Object.entries(fits).flatMap(([key, isFitting]) =>
    isFitting ? [] : [`${key} does not fit ${budget}: work is ended before it reaches this limit`],
  );
  const container = containerBytes();
  if (container === undefined || node.memoryBytes <= container) return warnings;
  return [...warnings, `${budget} exceeds the container's limit of ${inMib(container)}`];
};

/** For messages. */
export const inMib = (bytes: number): string => `${Math.floor(bytes / mib)} MiB`;
