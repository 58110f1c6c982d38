// Replicated maintenance commands. Their format number distinguishes them from commands (1) and
// load steps (3) in the log. See docs/internals/formats/command.md.
import { tagOf, WireReader, WireWriter, wireType } from './wire.ts';

/** `vacuum` reclaims free pages. `optimize` updates the query planner's statistics. */
export type MaintenanceKind = 'vacuum' | 'optimize';

/** In the order of their wire numbers, which start at 1. */
export const maintenanceKinds: readonly MaintenanceKind[] = ['vacuum', 'optimize'];

const maintenanceFormat = 5;

const { varint } = wireType;

const writer = new WireWriter();

export const encodeMaintenance = (kind: MaintenanceKind): Buffer => {
  writer.start();
  writer.varintField(1, maintenanceFormat);
  writer.varintField(2, maintenanceKinds.indexOf(kind) + 1);
  return writer.finish();
};

/** Whether the command of a proposal is a maintenance command. */
export const isMaintenance = (input: Uint8Array): boolean =>
  input[0] === tagOf(1, varint) && input[1] === maintenanceFormat;

/** Undefined for a kind that this version does not know. */
export const decodeMaintenance = (input: Uint8Array): MaintenanceKind | undefined => {
  const reader = new WireReader(input);
  reader.tag();
  reader.varint();
  if (reader.done || reader.tag() !== tagOf(2, varint)) return undefined;
  return maintenanceKinds[reader.varint() - 1];
};
