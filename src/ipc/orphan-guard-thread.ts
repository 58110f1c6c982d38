// The thread behind `exitWithParent`: kills the process when its parent changes.
import { workerData } from 'node:worker_threads';

const checkEveryMs = 250;

setInterval(() => {
  if (process.ppid !== workerData) process.kill(process.pid, 'SIGKILL');
}, checkEveryMs);
