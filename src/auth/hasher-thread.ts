// The thread that compares passwords with bcrypt hashes. Each comparison takes about a third of a
// second of CPU time.
import { parentPort } from 'node:worker_threads';
import { compareSync } from 'bcryptjs';

parentPort?.on('message', (job: { readonly password: string; readonly hash: string }) => {
  parentPort?.postMessage(compareSync(job.password, job.hash));
});
