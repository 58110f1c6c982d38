// A webhook receiver on loopback HTTPS that records requests and sends scripted responses.

import type { IncomingHttpHeaders } from 'node:http';
import { createServer } from 'node:https';
import type { TestContext } from 'node:test';
import { testCertificate } from '#test/http/test-api-server.ts';

/** The changes of one log entry. */
export interface SinkMessage {
  readonly index: number;
  readonly history: string;
  readonly commit_timestamp?: number;
  readonly events: readonly Readonly<Record<string, unknown>>[];
}

export interface SinkRequest {
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly payload: readonly SinkMessage[];
}

/** A scripted response. */
export interface SinkResponse {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  /** Never respond. */
  readonly silent?: true;
}

/** An open receiver. */
export interface Sink {
  readonly url: string;
  /** The CA certificate, in PEM. */
  readonly ca: string;
  /** All requests, and those that got a 2xx response. */
  readonly requests: SinkRequest[];
  readonly accepted: SinkRequest[];
  response: () => SinkResponse;
}

/** Starts a receiver that is closed when the test ends. */
export const openSink = async (context: TestContext): Promise<Sink> => {
  const { cert, key, ca } = testCertificate();
  const requests: SinkRequest[] = [];
  const accepted: SinkRequest[] = [];
  const sink = { url: '', ca, requests, accepted, response: (): SinkResponse => ({ status: 200 }) };
  const server = createServer({ cert, key }, (incoming, outgoing) => {
    const chunks: Buffer[] = [];
    incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
    incoming.on('end', () => {
      const body = Buffer.concat(chunks).toString('utf8');
      const { payload } = JSON.parse(body) as { payload: SinkMessage[] };
      const request = { headers: incoming.headers, body, payload };
      requests.push(request);
      const response = sink.response();
      if (response.silent) return;
      if (response.status >= 200 && response.status < 300) accepted.push(request);
      outgoing.writeHead(response.status, { ...response.headers });
      outgoing.end(response.body);
    });
  });
  // Closing an idle connection could race with a request and cause an extra retry.
  server.keepAliveTimeout = 0;
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  context.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return Object.assign(sink, { url: `https://127.0.0.1:${port}/changes` });
};
