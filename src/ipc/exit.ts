// Ends this process for certain. `process.exit` waits for V8's threads, and one that compiles may
// just then wait for the main thread to collect garbage: neither goes on, ever (nodejs/node#54918).
// A node or writer would keep its ports and its lock, and nobody would start another. So the
// process becomes a shell that exits with the code: the kernel ends all threads for that.

/** As `process.exit`; listeners of 'exit' run first. */
export const exitNow: (code: number) => never = (code) => {
  process.once('exit', () => process.execve?.('/bin/sh', ['sh', '-c', `exit ${code}`], {}));
  process.exit(code);
};
