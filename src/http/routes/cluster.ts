// Membership and leadership. These requests are never forwarded to another node.

import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import type { FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { clusterOverviewBody } from '#base/json/cluster-overview.ts';
import { closedObject, count, nullable } from '#base/json/shapes.ts';
import { formatGoDuration } from '#base/text/duration.ts';
import { jsonType } from '#http/go-json.ts';
import { empty, redirected } from '#http/openapi/schemas.ts';
import { querySchema } from '#http/query-parameters.ts';
import type { ClusterNode } from '#protocol/backend.ts';
import {
  noLeaderError,
  redirectTo,
  refusalError,
  remoteLeaderUrl,
  sendDone,
  sendJson,
  toJson,
} from './replies.ts';

const memberBody = closedObject({
  id: Type.Optional(nullable(Type.String({ description: 'The name of a node.' }))),
});

/** Sent as text, because fastify's serializer would not keep rqlite's order of keys. */
const nodeSchema = closedObject(
  {
    id: Type.String(),
    api_addr: Type.Optional(Type.String()),
    addr: Type.String(),
    version: Type.String(),
    voter: Type.Boolean(),
    reachable: Type.Boolean(),
    leader: Type.Boolean(),
    time: Type.Optional(Type.Number()),
    time_s: Type.Optional(Type.String()),
    error: Type.Optional(Type.String()),
    lag_entries: Type.Optional(count()),
  },
  { description: 'A member.' },
);

const nodeList = Type.Union(
  [Type.Record(Type.String(), nodeSchema), closedObject({ nodes: Type.Array(nodeSchema) })],
  { description: 'The members by name or, with ver=2, as a list.' },
);

export const clusterRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/nodes',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Probes and lists the members.',
      querystring: querySchema('nonvoters', 'lag', 'ver', 'timeout', 'pretty'),
      response: { 200: nodeList },
    },
    handler: listNodes,
  });

  app.route({
    method: 'GET',
    url: '/cluster',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Asks all members for their alarms, backups, lag and running requests.',
      querystring: querySchema('pretty'),
      response: { 200: clusterOverviewBody },
    },
    handler: () => app.services.backend.overview(),
  });

  app.route({
    method: 'GET',
    url: '/leader',
    config: { permissions: ['leader-ops'], errors: ['no_leader'] },
    schema: {
      summary: 'Describes the leader.',
      querystring: querySchema('timeout', 'pretty'),
      response: { 200: nodeSchema },
    },
    handler: async (request, reply) => {
      const nodes = await app.services.backend.nodes(false, request.state.parameters.timeoutMs);
      const leader = nodes.find((node) => node.leader);
      if (leader === undefined) throw noLeaderError();
      return sendJson(reply, toJson(nodeObject(leader)));
    },
  });

  app.route({
    method: 'POST',
    url: '/leader',
    config: {
      permissions: ['leader-ops'],
      mutates: true,
      errors: ['no_leader', 'not_leader', 'unreachable', 'not_ready', 'timeout'],
    },
    schema: {
      summary: 'Transfers leadership to the named voter, or to any voter.',
      querystring: querySchema('wait', 'timeout', 'redirect'),
      body: memberBody,
      response: { 200: empty('The change was made.'), 301: redirected },
    },
    handler: async ({ body }, reply) => transferLeadership(reply, body.id ?? ''),
  });

  app.route({
    method: 'DELETE',
    url: '/remove',
    config: {
      permissions: ['remove'],
      mutates: true,
      errors: ['not_found', 'no_leader', 'not_leader', 'not_ready', 'timeout', 'shutting_down'],
    },
    schema: {
      summary: 'Removes a member permanently.',
      querystring: querySchema('redirect'),
      body: memberBody,
      response: { 200: empty('The change was made.'), 301: redirected },
    },
    handler: async ({ body }, reply) => removeMember(reply, body.id ?? ''),
  });
};

const listNodes = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
  const { nonVoters, lag, timeoutMs, listForm } = request.state.parameters;
  const probedNodes = await request.server.services.backend.nodes(nonVoters, timeoutMs);
  const nodes = probedNodes.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  const newestIndex = Math.max(...nodes.map(({ appliedIndex = 0 }) => appliedIndex));
  const describe = (node: ClusterNode): Type.Static<typeof nodeSchema> => ({
    ...nodeObject(node),
    ...(lag && node.appliedIndex !== undefined && { lag_entries: newestIndex - node.appliedIndex }),
  });
  if (listForm) return sendJson(reply, toJson({ nodes: nodes.map(describe) }));
  // Built as text, because an object would reorder names that look like integers.
  const members = nodes.map((node) => `${toJson(node.name)}:${toJson(describe(node))}`);
  return sendJson(reply, `{${members.join(',')}}`);
};

const transferLeadership = async (reply: FastifyReply, target: string): Promise<FastifyReply> => {
  const { request } = reply;
  request.state.subject = target;
  const { redirect, wait, timeoutMs } = request.state.parameters;
  const leaderUrl = remoteLeaderUrl(request);
  if (leaderUrl !== undefined) {
    if (redirect) return redirectTo(reply.type(jsonType), leaderUrl);
    throw new CodedError('not_leader', `This node is not the leader; ask ${leaderUrl}`);
  }
  const result = await request.server.services.backend.stepDown(target, wait ? timeoutMs : 0);
  if (result.kind === 'refused') throw refusalError(result, 'stepdown: ');
  return sendDone(reply);
};

/** A follower asks the leader for the change. Removing a member twice succeeds. */
const removeMember = async (reply: FastifyReply, name: string): Promise<FastifyReply> => {
  const { request } = reply;
  if (name === '') {
    throw new CodedError('bad_request', 'The body must name a node: {"id": "name"}');
  }
  request.state.subject = name;
  const leaderUrl = request.state.parameters.redirect ? remoteLeaderUrl(request) : undefined;
  if (leaderUrl !== undefined) return redirectTo(reply.type(jsonType), leaderUrl);
  const result = await request.server.services.backend.removeMember(name);
  if (result.kind === 'refused') throw refusalError(result, 'remove: ');
  return sendDone(reply);
};

/** A node with rqlite's keys. Empty values are omitted, as they are there. */
const nodeObject = (node: ClusterNode): Type.Static<typeof nodeSchema> => ({
  id: node.name,
  ...(node.apiUrl === '' ? {} : { api_addr: node.apiUrl }),
  addr: node.peerAddress,
  version: node.version,
  voter: node.voter,
  reachable: node.reachable,
  leader: node.leader,
  ...(node.seconds === 0
    ? {}
    : {
        time: Math.round(node.seconds * 1e9) / 1e9,
        time_s: formatGoDuration(node.seconds * 1000),
      }),
  ...(node.error === '' ? {} : { error: node.error }),
});
