// Membership and leadership. These requests are never forwarded to another node.

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import * as Type from 'typebox';
import { CodedError } from '#errors.ts';
import { jsonType } from '#http/go-json.ts';
import { bodyOf } from '#http/plugins/bodies.ts';
import { parseJsonFile } from '#json/schema.ts';
import { closedObject, nullable } from '#json/shapes.ts';
import type { ClusterNode } from '#protocol/backend.ts';
import { formatGoDuration } from '#text/duration.ts';
import {
  noLeaderError,
  redirectTo,
  refusalError,
  remoteLeaderUrl,
  sendDone,
  sendJson,
  sendJsonText,
  toJson,
} from './replies.ts';

export const clusterRoutes = async (app: FastifyInstance): Promise<void> => {
  app.route({
    method: 'GET',
    url: '/nodes',
    config: { permissions: ['status'] },
    schema: {
      summary: 'Probes and lists the members.',
      parameters: ['nonvoters', 'ver', 'timeout', 'pretty'],
      responses: { 200: 'nodes' },
    },
    handler: listNodes,
  });

  app.route({
    method: 'GET',
    url: '/leader',
    config: { permissions: ['leader-ops'] },
    schema: {
      summary: 'Describes the leader.',
      parameters: ['timeout', 'pretty'],
      responses: { 200: 'node' },
      errors: ['no_leader'],
    },
    handler: async (request, reply) => {
      const nodes = await app.services.backend.nodes(false, request.state.parameters.timeoutMs);
      const leader = nodes.find((node) => node.leader);
      if (leader === undefined) throw noLeaderError();
      return sendJson(reply, nodeObject(leader));
    },
  });

  app.route({
    method: 'POST',
    url: '/leader',
    config: { permissions: ['leader-ops'], mutates: true },
    schema: {
      summary: 'Transfers leadership to the named voter, or to any voter.',
      parameters: ['wait', 'timeout', 'redirect'],
      accepts: 'member',
      responses: { 200: 'none', 301: 'none' },
      errors: ['no_leader', 'not_leader', 'unreachable', 'not_ready', 'timeout'],
    },
    handler: transferLeadership,
  });

  app.route({
    method: 'DELETE',
    url: '/remove',
    config: { permissions: ['remove'], mutates: true },
    schema: {
      summary: 'Removes a member permanently.',
      parameters: ['redirect'],
      accepts: 'member',
      responses: { 200: 'none', 301: 'none' },
      errors: ['not_found', 'no_leader', 'not_leader', 'not_ready', 'timeout', 'shutting_down'],
    },
    handler: removeMember,
  });
};

const listNodes = async (request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> => {
  const { nonVoters, timeoutMs, listForm } = request.state.parameters;
  const probedNodes = await request.server.services.backend.nodes(nonVoters, timeoutMs);
  const nodes = probedNodes.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  if (listForm) return sendJson(reply, { nodes: nodes.map(nodeObject) });
  // Built as text, because an object would reorder names that look like integers.
  const members = nodes.map((node) => `${toJson(node.name)}:${toJson(nodeObject(node))}`);
  return sendJsonText(reply, `{${members.join(',')}}`);
};

const transferLeadership = async (
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> => {
  const target = parseNodeId(bodyOf(request)) ?? '';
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
const removeMember = async (
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> => {
  const name = parseNodeId(bodyOf(request));
  if (name === undefined) {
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
const nodeObject = (node: ClusterNode): Record<string, unknown> => ({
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

const nodeBody = closedObject({ id: Type.Optional(nullable(Type.String())) });

/** Parses `{"id": "name"}`. Returns undefined if the body or the id is absent or empty. */
const parseNodeId = (body: Buffer): string | undefined => {
  if (body.length === 0) return undefined;
  const { id } = parseJsonFile(nodeBody, body.toString(), invalidBodyError).value;
  return id === null || id === '' ? undefined : id;
};

const invalidBodyError = (reason: string): CodedError =>
  new CodedError('bad_request', `invalid JSON: ${reason}`, { applied: 'no' });
