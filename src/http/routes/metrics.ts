// GET /metrics: the metrics of this node and all its API servers, for Prometheus.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import {
  expositionType,
  formatMetrics,
  type Sample,
  sumSamples,
} from '#base/telemetry/exposition.ts';
import { families } from '#base/telemetry/families.ts';
import { textOf } from '#http/openapi/schemas.ts';
import { expirySamples } from '#security/tls/certificate-expiry.ts';
import type { NodeMetrics, NodeView } from '#service/backend.ts';
import { leaderSilentMs } from '#service/backend.ts';

export const metricsRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/metrics',
    config: { permissions: ['metrics'] },
    schema: {
      summary: "Returns metrics in Prometheus' text format.",
      response: { 200: textOf('The metrics.', 'text/plain') },
    },
    handler: async (_request, reply) => {
      const { backend, version, certificateExpiries, wallMs } = app.services;
      const metrics = await backend.metrics();
      const samples = [
        { name: 'stockade_build_info', labels: { version }, value: 1 },
        ...sumSamples(metrics.apiServers),
        ...samplesOfView(backend.view, leaderSilentMs(backend)),
        ...samplesOfNode(metrics),
        ...metrics.samples,
        ...expirySamples(certificateExpiries(), wallMs()),
      ];
      return reply.type(expositionType).send(formatMetrics(families, samples));
    },
  });
};

const unlabeled = (name: string, value: number): Sample => ({ name, labels: {}, value });

const roles: readonly NodeView['role'][] = ['leader', 'follower', 'candidate'];

const samplesOfView = (view: NodeView, silentMs: number): readonly Sample[] => [
  ...roles.map((role) => ({
    name: 'stockade_raft_role',
    labels: { role },
    value: view.role === role ? 1 : 0,
  })),
  unlabeled('stockade_raft_voter', view.voter ? 1 : 0),
  unlabeled('stockade_raft_term', view.term),
  unlabeled('stockade_raft_commit_index', view.commitIndex),
  unlabeled('stockade_raft_applied_index', view.appliedIndex),
  unlabeled('stockade_raft_lag_entries', Math.max(0, view.commitIndex - view.appliedIndex)),
  unlabeled('stockade_raft_leader_contact_seconds', silentMs / 1000),
  unlabeled('stockade_node_ready', view.ready ? 1 : 0),
];

const samplesOfNode = (metrics: NodeMetrics): readonly Sample[] => [
  ...metrics.alarms.map((alarm) => ({ name: 'stockade_alarm', labels: { alarm }, value: 1 })),
  unlabeled('stockade_raft_proposals_in_flight', metrics.proposalsInFlight),
  ...Object.entries(metrics.restarts).map(([process, value]) => ({
    name: 'stockade_process_restarts_total',
    labels: { process },
    value,
  })),
];
