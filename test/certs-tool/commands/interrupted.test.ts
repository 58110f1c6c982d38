// Recovery of the authority directory after interrupted or mistyped commands.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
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
  const rotate = () => AuthorityDirectory.open('authority').addGenerations(['peer']);
  assert.throws(rotate);
  const [state, leftoverKey] = ['authority/authority.json', 'authority/peer-ca.g2.key'].map(
    readText,
  );
  unblockAgain();
  rotate();
  assert.notEqual(readText('authority/peer-ca.g2.key'), leftoverKey);
  assert.equal(readText('authority/peer-ca.crt').match(/BEGIN CERTIFICATE/g)?.length, 2);
  // A generation that has been trusted must survive the restore of an old state file.
  const usedKey = readText('authority/peer-ca.g2.key');
  writeFileSync('authority/authority.json', state ?? '');
  assert.throws(rotate, /g2\.key has been used but is not listed in authority\.json/);
  assert.equal(readText('authority/peer-ca.g2.key'), usedKey);
});

test('an invalid lifetime leaves no directory behind', (context) => {
  const workspace = createWorkspace(context);
  assert.equal(runFailing(workspace, 'ca', 'new', '--days', '99999').exit, 78);
  assert.ok(!existsSync('authority'));
});
