// The three ports of a node, in this process. Each records why it refuses connections.
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { openJoinListener } from '#cluster/join/join-listener.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { openTestApiServer, testCertificate, testCluster } from '#test/http/test-api-server.ts';
import { materialOf, openNode } from '#test/replication/transport/nodes.ts';

export const openApi = async (t: TestContext) => {
  const { cert, key, ca } = testCertificate();
  const tls = httpsServerOptions({ certificate: cert, key, clientCa: ca });
  const refused: string[] = [];
  const { apiServer, port } = await openTestApiServer(t, {
    apiServer: {
      tls,
      certificates: { identify: (socket) => identifyUser(socket, testCluster), wallMs: Date.now },
      onHandshakeFailed: (_address, reason) => refused.push(reason),
    },
  });
  apiServer.server.setSecureContext(tls);
  apiServer.server.headersTimeout = 0;
  return { port, refused, server: apiServer.server };
};

/** Each has reloaded its certificates before the first connection. */
export const ports = {
  API: openApi,
  peer: async (t: TestContext) => {
    const material = materialOf('n1');
    const { transport, refused } = await openNode('n1', { material: () => ({ ...material }) });
    t.after(() => transport.close());
    return { port: transport.port, refused };
  },
  join: async (t: TestContext) => {
    const material = materialOf('n1');
    const refused: string[] = [];
    const listener = await openJoinListener({
      host: '127.0.0.1',
      port: 0,
      material: () => ({ ...material }),
      admit: () => assert.fail('no request is sent'),
      onRefused: (_from, reason) => refused.push(reason),
    });
    t.after(() => listener.close());
    return { port: listener.port, refused };
  },
};
