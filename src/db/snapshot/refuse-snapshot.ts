// Why a snapshot is not taken, as an error that crosses to the node.
import { CodedError } from '#errors.ts';

/** @param why what is wrong with it, as the end of a sentence */
export const refuseSnapshot = (why: string, cause?: unknown): CodedError =>
  new CodedError('bad_request', `the snapshot is refused: ${why}`, {
    hint: 'The old state stays in use; the leader sends a new snapshot by itself.',
    cause,
  });
