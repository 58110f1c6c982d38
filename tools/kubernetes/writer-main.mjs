// Runs in a pod that has only the application's Secret. It inserts rows through the Service, on a
// kept connection and on new ones, never retries, and prints each outcome as a line of JSON.
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';

/** @param {string} key */
const read = (key) => readFileSync(`/stockade/${key}`, 'utf8');
let lastId = 0;

/**
 * @param {Agent} agent
 * @param {number} id
 * @returns {Promise<string>}
 */
const insert = (agent, id) =>
  new Promise((resolve, reject) => {
    const headers = {
      authorization: `Bearer ${read('token')}`,
      'content-type': 'application/json',
    };
    const signal = AbortSignal.timeout(30_000);
    request(`${read('url')}/db/execute`, {
      method: 'POST',
      agent,
      ca: read('ca.crt'),
      headers,
      signal,
    })
      .on('response', (response) => resolve(text(response)))
      .on('error', reject)
      .end(JSON.stringify([['INSERT INTO writes VALUES (?)', id]]));
  });

/** @param {Agent} agent */
const keepWriting = async (agent) => {
  for (;;) {
    const id = ++lastId;
    const answer = await insert(agent, id).catch(String);
    const error = answer.includes('"rows_affected":1') ? undefined : answer.slice(0, 200);
    process.stdout.write(`${JSON.stringify({ id, atMs: Date.now(), error })}\n`);
    await setTimeout(500);
  }
};

await Promise.all([true, false].map((keepAlive) => keepWriting(new Agent({ keepAlive }))));
