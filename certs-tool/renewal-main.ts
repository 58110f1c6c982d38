// The job that a node starts when certificates are due. It is `stockade renew` without the members
// that are down, which get their turn when they return.

import { serveJob } from '#base/ipc/job.ts';
import type { RenewalJob, RenewalService } from '#cluster/renewal/renewal-messages.ts';
import { ClusterRenewal, throwIfAny } from './ca/cluster-renewal.ts';
import { AuthorityDirectory } from './ca/directory.ts';

const service: RenewalJob = {
  renew: async (authorityPath) => {
    const lines: string[] = [];
    const node = channel.remote<RenewalService>();
    const authority = AuthorityDirectory.open(authorityPath);
    const renewal = new ClusterRenewal(authority, node, (line) => lines.push(line));
    throwIfAny(await renewal.renew(await renewal.survey(), { onlyDue: true }));
    return lines;
  },
};

const channel = serveJob(service);
