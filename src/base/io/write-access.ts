// Finds out whether a directory can be written, without changing it.
import { accessSync, constants } from 'node:fs';

/** The shipped unit makes most paths read-only, which a look at their modes does not reveal. */
export const writeAccessHint =
  "Let the node's user own the directory. Under systemd, also add it to ReadWritePaths of the unit.";

/** False if the directory is missing, closed to this user, or on a read-only mount. */
export const canWriteTo = (directory: string): boolean => {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
};
