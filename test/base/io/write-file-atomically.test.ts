// Atomic writes on a real disk: content, mode, ordering and cleanup.
import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, systemErrorCode, systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { writeFileAtomically, writeNewFile } from '#base/io/write-file-atomically.ts';

const effects = { files: systemFiles, random: cryptoRandom };

const temporaryDirectory = (context: TestContext): string => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-io-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
};

/** The real file system, recording the operations that affect durability. */
const setUp = () => {
  const steps: string[] = [];
  const files: FileSystem = {
    ...systemFiles,
    create: (path, mode) => {
      const file = systemFiles.create(path, mode);
      return {
        ...file,
        write: (parts, position) => {
          steps.push('write');
          file.write(parts, position);
        },
        syncData: () => {
          steps.push('sync file');
          file.syncData();
        },
      };
    },
    rename: (from, to) => {
      steps.push('rename');
      systemFiles.rename(from, to);
    },
    link: (from, to) => {
      steps.push('link');
      systemFiles.link(from, to);
    },
    syncDirectory: (directory) => {
      steps.push('sync directory');
      systemFiles.syncDirectory(directory);
    },
  };
  return { steps, effects: { files, random: cryptoRandom } };
};

test('a file is created and replaced with its content and mode, leaving no temporary file', (context) => {
  const directory = temporaryDirectory(context);
  const path = join(directory, 'file');
  writeFileAtomically({ path, content: Buffer.from('one') }, effects);
  assert.equal(readFileSync(path, 'utf8'), 'one');
  assert.equal(systemFiles.status(path)?.mode, 0o600);
  writeFileAtomically({ path, content: Buffer.from('two'), mode: 0o644 }, effects);
  assert.equal(readFileSync(path, 'utf8'), 'two');
  assert.equal(systemFiles.status(path)?.mode, 0o644);
  assert.deepEqual(systemFiles.list(directory), ['file']);
});

test('the content is synced before the rename, and the directory after it', (context) => {
  const directory = temporaryDirectory(context);
  const replaced = setUp();
  writeFileAtomically({ path: join(directory, 'a'), content: Buffer.from('x') }, replaced.effects);
  assert.deepEqual(replaced.steps, ['write', 'sync file', 'rename', 'sync directory']);
  const created = setUp();
  writeNewFile({ path: join(directory, 'b'), content: Buffer.from('x') }, created.effects);
  assert.deepEqual(created.steps, ['write', 'sync file', 'link', 'sync directory']);
});

test('writeNewFile does not overwrite an existing path', (context) => {
  const directory = temporaryDirectory(context);
  const path = join(directory, 'key');
  writeNewFile({ path, content: Buffer.from('first') }, effects);
  assert.throws(
    () => writeNewFile({ path, content: Buffer.from('second') }, effects),
    (error) => error instanceof CodedError && error.code === 'already_exists',
  );
  assert.equal(readFileSync(path, 'utf8'), 'first');
  assert.equal(systemFiles.status(path)?.mode, 0o600);
  assert.deepEqual(systemFiles.list(directory), ['key']);
});

test('a replacement that fails leaves the old content and no temporary file', (context) => {
  const directory = temporaryDirectory(context);
  const path = join(directory, 'taken');
  mkdirSync(path);
  writeFileSync(join(path, 'inside'), 'kept');
  chmodSync(path, 0o700);
  assert.throws(
    () => writeFileAtomically({ path, content: Buffer.from('x') }, effects),
    (error) => systemErrorCode(error) !== undefined,
  );
  assert.deepEqual(systemFiles.list(directory), ['taken']);
  assert.equal(readFileSync(join(path, 'inside'), 'utf8'), 'kept');
});
