// How the pods of the Helm chart decide whether a node with an empty volume may run.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admitWaitingPods, waitForCluster } from '#cli/kubernetes/pod/admission.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { bootstrapOptions, emptyDisk } from '#test/harness/bootstrap.ts';
import { eventually } from '#test/harness/wait.ts';
import { membersAt, prepareNodes } from './scenarios.ts';

test('an empty pod is admitted, and founds no cluster while another pod is silent or has one', async (t) => {
  const nodes = await prepareNodes(t, 2);
  const pods = [0, 1].map((at) => ({
    name: `n${at + 1}`,
    host: '',
    peerAddress: nodes.node(at).peerAddress,
    readReplica: at === 1,
  }));
  const configOf = (at: number) => readNodeConfig(nodes.node(at).config);
  const startPod = async (at: number) => {
    await waitForCluster(configOf(at), () => pods);
    return nodes.node(at).serve(...bootstrapOptions(nodes, [0]));
  };
  const { mock } = t.mock.method(process.stderr, 'write', () => true);
  const waitForLog = (text: string) =>
    eventually(text, async () =>
      mock.calls.some((call) => String(call.arguments[0]).includes(text)),
    );

  const [voter, replica] = [startPod(0), startPod(1)];
  await voter;
  await waitForLog('has not admitted it yet');
  await waitForLog('(not_admitted)');
  await eventually('the read replica is admitted', async () => {
    await admitWaitingPods(nodes.node(0).data, configOf(0).peer, pods);
    return (await membersAt(nodes, 0)).includes('n2');
  });
  await replica;
  assert.match(await membersAt(nodes, 1), /^n1 voter, n2 non/);

  await nodes.stop();
  emptyDisk(nodes.node(0));
  mock.resetCalls();
  const waiting = waitForCluster(configOf(0), () => pods);
  await waitForLog('has not answered yet');
  nodes.node(1).start(...bootstrapOptions(nodes, [0]));
  await waitForLog('still has a member n1');
  pods.pop();
  await waiting;
});
