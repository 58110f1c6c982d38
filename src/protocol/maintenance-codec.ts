// Replicated maintenance commands. See docs/internals/formats.md#log-entries.
import type { Command } from './command.ts';
import { commandFormats } from './command-kind.ts';
import { MaintenanceSchema } from './generated/command_pb.js';
import { decodeProto, encodeProto } from './protobuf.ts';

/** `vacuum` reclaims free pages. `optimize` updates the query planner's statistics. */
export type MaintenanceKind = 'vacuum' | 'optimize';

/** In the order of Maintenance.Kind in command.proto, which starts at 1. */
export const maintenanceKinds: readonly MaintenanceKind[] = ['vacuum', 'optimize'];

/** Who asked for the maintenance. It has no effect on how that is applied. */
type Sender = Pick<Command, 'user' | 'requestId' | 'credentialId' | 'clientAddress'>;

const fieldsOf = (kind: MaintenanceKind) => ({
  format: commandFormats.maintenance,
  kind: maintenanceKinds.indexOf(kind) + 1,
});

/** @param sender absent for the cluster's own maintenance */
export const encodeMaintenance = (kind: MaintenanceKind, sender?: Sender): Buffer =>
  encodeProto(MaintenanceSchema, { ...sender, ...fieldsOf(kind) });

/** The VACUUM of a purge, which also erases the results that are stored for repeated requests. */
export const encodePurge = (): Buffer =>
  encodeProto(MaintenanceSchema, { ...fieldsOf('vacuum'), erasesResults: true });

const switchKind = 3;

/** The command after which a cluster executes its entries with another version of SQLite. */
export const encodeSqliteSwitch = (sqlite: string): Buffer =>
  encodeProto(MaintenanceSchema, { format: commandFormats.maintenance, kind: switchKind, sqlite });

/** The version in a maintenance command, if that is from {@link encodeSqliteSwitch}. */
export const sqliteSwitchIn = (input: Uint8Array): string | undefined => {
  const { kind, sqlite = '' } = decodeProto(MaintenanceSchema, input);
  return kind === switchKind ? sqlite : undefined;
};

/** Whether a maintenance command is from {@link encodePurge}. */
export const erasesResults = (input: Uint8Array): boolean =>
  decodeProto(MaintenanceSchema, input).erasesResults === true;

/** Undefined for any other kind, including a switch of SQLite. */
export const decodeMaintenance = (input: Uint8Array): MaintenanceKind | undefined =>
  maintenanceKinds[decodeProto(MaintenanceSchema, input).kind - 1];

/** The user and the request ID are empty if the entry names no sender. */
export const decodeMaintenanceSender = (input: Uint8Array): Sender => {
  const message = decodeProto(MaintenanceSchema, input);
  const { user = '', requestId = '', credentialId, clientAddress } = message;
  return { user, requestId, credentialId, clientAddress };
};
