// Recovery of the authority directory after interrupted or mistyped commands.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import {
  createWorkspace,
  readText,
  runFailing,
  verifyProblems,
  workspaceWithNode,
} from '#test/certs-tool/program-run.ts';

test('a truncated inventory line blocks issuing, and a missing newline is repaired', (context) => {
  const workspace = workspaceWithNode(context);
  const good = readText('authority/issued.jsonl');
  writeFileSync('authority/issued.jsonl', `${good}{"version":1,"ser`);
  const { exit, message } = runFailing(workspace, 'client', 'ada');
  assert.equal(exit, 78);
  assert.match(message, /issued\.jsonl: line 2 is not a valid record/);
  assert.ok(!existsSync('certs/ada/user.ada.crt'));
  assert.equal(readText('authority/issued.jsonl'), `${good}{"version":1,"ser`);
  writeFileSync('authority/issued.jsonl', good.trimEnd());
  workspace.json('client', 'ada');
  assert.equal(readText('authority/issued.jsonl').split('\n').length, 3);
  assert.equal(workspace.run('list').out.length, 2);
});

/** Makes writes of the state file fail until the returned function is called. */
const blockStateFile = (): (() => void) => {
  mkdirSync('authority/authority.json.new/x', { recursive: true, mode: 0o700 });
  return () => rmSync('authority/authority.json.new', { recursive: true });
};

test('a CA that was created but not recorded is recreated on retry', (context) => {
  const workspace = createWorkspace(context);
  mkdirSync('authority', { mode: 0o700 });
  const unblock = blockStateFile();
  assert.equal(runFailing(workspace, 'ca', 'new').code, 'storage_failed');
  unblock();
  workspace.json('ca', 'new');
  workspace.json('node', 'n1', '--host', 'n1.lan');
  assert.equal(verifyProblems(workspace, 'certs/n1'), '');
  const unblockAgain = blockStateFile();
  assert.equal(runFailing(workspace, 'rotate', '--kind', 'peer').code, 'storage_failed');
  const [state, leftoverKey] = ['authority/authority.json', 'authority/peer-ca.g2.key'].map(
    readText,
  );
  unblockAgain();
  workspace.json('rotate', '--kind', 'peer');
  assert.notEqual(readText('authority/peer-ca.g2.key'), leftoverKey);
  assert.equal(readText('authority/peer-ca.crt').match(/BEGIN CERTIFICATE/g)?.length, 2);
  // A generation that has been trusted must survive the restore of an old state file.
  const usedKey = readText('authority/peer-ca.g2.key');
  writeFileSync('authority/authority.json', state ?? '');
  const { exit, message } = runFailing(workspace, 'rotate', '--kind', 'peer');
  assert.equal(exit, 5);
  assert.match(message, /g2\.key has been used but is not listed in authority\.json/);
  assert.equal(readText('authority/peer-ca.g2.key'), usedKey);
});

test('rotate rebuilds a trust file that a crash left outdated', (context) => {
  const workspace = workspaceWithNode(context);
  const oldTrust = readText('authority/peer-ca.crt');
  workspace.json('rotate', '--kind', 'peer');
  const bothCas = readText('authority/peer-ca.crt');
  writeFileSync('authority/peer-ca.crt', oldTrust);
  assert.equal(runFailing(workspace, 'rotate', '--kind', 'peer').code, 'safety_check');
  assert.equal(readText('authority/peer-ca.crt'), bothCas);
});

test('an invalid lifetime leaves no directory behind', (context) => {
  const workspace = createWorkspace(context);
  assert.equal(runFailing(workspace, 'ca', 'new', '--days', '99999').exit, 78);
  assert.ok(!existsSync('authority'));
});

test('rotate rejects a missing directory and an unknown holder', (context) => {
  const workspace = workspaceWithNode(context);
  workspace.json('rotate', '--kind', 'peer');
  const directory = runFailing(workspace, 'rotate', '--kind', 'peer', '--directory', 'nosuch');
  assert.deepEqual([directory.exit, directory.message], [78, 'no such directory: nosuch']);
  const args = ['--confirm', 'node:n1', '--confirm', 'node:nope'];
  const holder = runFailing(workspace, 'rotate', '--kind', 'peer', ...args);
  assert.equal(holder.exit, 78);
  assert.match(holder.message, /node:nope has no active certificate from the peer CA/);
  workspace.json('rotate', '--kind', 'peer', '--confirm', 'node:n1');
});
