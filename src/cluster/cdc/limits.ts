// Limits of the webhook.

/** How much the sender reads at a time. A single entry can have up to 3 MiB. */
export const readAheadBytesMax = 1024 * 1024;

/** How much of a response is read. Its body is not used. */
export const responseBytesMax = 64 * 1024;

/** The maximum size of a key or token file. */
export const secretBytesMax = 4096;

/** Consecutive failures that raise an alarm. Fewer may just be a receiver restarting. */
export const failuresBeforeAlarm = 3;

/** The delay before a failed sender process is restarted. */
export const restartDelayMs = 1000;

/** How long a released sender process has to exit before it is killed. */
export const senderGraceMs = 2000;

/** Attempts of one request that end without a result, after which its size is the suspect. */
export const unfinishedBeforeShrinking = 3;
