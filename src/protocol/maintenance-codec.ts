// Replicated maintenance commands. Their format number distinguishes them from commands (1) and
// load steps (3) in the log. See docs/internals/formats/command.md.
import { MaintenanceSchema } from './generated/command_pb.js';
import { decodeProto, encodeProto, formatOf } from './protobuf.ts';

/** `vacuum` reclaims free pages. `optimize` updates the query planner's statistics. */
export type MaintenanceKind = 'vacuum' | 'optimize';

/** In the order of Maintenance.Kind in command.proto, which starts at 1. */
export const maintenanceKinds: readonly MaintenanceKind[] = ['vacuum', 'optimize'];

const maintenanceFormat = 5;

export const encodeMaintenance = (kind: MaintenanceKind): Buffer =>
  encodeProto(MaintenanceSchema, {
    format: maintenanceFormat,
    kind: maintenanceKinds.indexOf(kind) + 1,
  });

/** Whether the command of a proposal is a maintenance command. */
export const isMaintenance = (input: Uint8Array): boolean => formatOf(input) === maintenanceFormat;

/** Undefined for a kind that this version does not know. */
export const decodeMaintenance = (input: Uint8Array): MaintenanceKind | undefined =>
  maintenanceKinds[decodeProto(MaintenanceSchema, input).kind - 1];
