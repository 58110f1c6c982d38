// The memory that this process and its children may use.

import { totalmem } from 'node:os';

/** Physical memory. */
export const machineBytes = (): number => totalmem();

/** The memory limit of this process's container or systemd unit, if it has one. */
export const containerBytes = (): number | undefined => {
  const bytes = process.constrainedMemory();
  return bytes > 0 && bytes < machineBytes() ? bytes : undefined;
};
