// The thread that compares passwords with bcrypt hashes. Each comparison takes about a third of a
// second of CPU time.
import { compareSync } from 'bcryptjs';
import { serveThread } from '#base/ipc/thread.ts';

const service = {
  compare: (job: { readonly password: string; readonly hash: string }): boolean =>
    compareSync(job.password, job.hash),
};

export type HasherService = typeof service;

serveThread(service);
