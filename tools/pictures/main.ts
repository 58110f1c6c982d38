// Generates the terminal pictures in docs/pictures from a real cluster under load. Needs Chromium
// and `script`. console.ts makes those of the web console.
//
//   node tools/run.mjs tools/pictures/main.ts [--port-base PORT] [--shell-only]
import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { Cluster } from '#test/harness/cluster.ts';
import { asInProduction } from '#test/harness/command.ts';
import { emptyClusterAt } from '#test/harness/join.ts';
import { Load } from '../soak/load.ts';
import { formCluster } from '../soak/nodes.ts';
import { renderScreen, screenAfter, terminalSize } from './screen.ts';

const chromiumFile = '/usr/bin/chromium';
const scriptFile = '/usr/bin/script';
const pictureBytesMax = 300 * 1024;

const root = join(import.meta.dirname, '..', '..');
const program = join(root, 'src', 'cli', 'main.ts');
const target = join(root, 'docs', 'pictures');
const { values } = parseArgs({
  options: {
    'shell-only': { type: 'boolean', default: false },
    'port-base': { type: 'string', default: '36001' },
  },
});
const directory = mkdtempSync(join(tmpdir(), 'stockade-pictures-'));

interface Page {
  readonly html: string;
  readonly width: number;
  readonly height: number;
}

/** Renders a page in a headless browser. */
const takePicture = (name: string, { html, width, height }: Page): void => {
  const page = join(directory, `${name}.html`);
  writeFileSync(page, html);
  const file = join(target, `${name}.png`);
  const args = [
    '--headless',
    '--no-sandbox',
    '--disable-gpu',
    '--hide-scrollbars',
    `--user-data-dir=${join(directory, 'browser')}`,
    `--window-size=${width},${height}`,
    `--screenshot=${file}`,
    `file://${page}`,
  ];
  const { status, stderr } = spawnSync(chromiumFile, args, { timeout: 120_000 });
  if (status !== 0) throw new Error(`chromium: ${stderr.toString().slice(-500)}`);
  const { size } = statSync(file);
  if (size > pictureBytesMax) throw new Error(`${file} is ${size} bytes`);
  process.stdout.write(`${file}: ${size} bytes\n`);
};

/** Runs a command in a pseudo-terminal, types the lines, and captures the screen. */
const captureTerminal = async (
  args: readonly string[],
  inputLines: readonly string[],
  delayMs: number,
): Promise<string> => {
  const options = '--disable-warning=ExperimentalWarning';
  const size = `stty cols ${terminalSize.cols} rows ${terminalSize.rows};`;
  const command = [size, process.execPath, options, program, ...args].join(' ');
  const child = spawn(scriptFile, ['-qfc', command, '/dev/null'], {
    stdio: ['pipe', 'pipe', 'ignore'],
    env: { PATH: '/usr/bin:/bin', TERM: 'xterm', HOME: directory },
  });
  const output: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => output.push(chunk));
  await pause(delayMs);
  for (const line of inputLines) {
    child.stdin.write(`${line}\r`);
    await pause(delayMs / 2);
  }
  const text = await screenAfter(Buffer.concat(output));
  child.kill();
  return text;
};

const shellInput = [
  'CREATE TABLE novel (id INTEGER PRIMARY KEY, title TEXT, year INTEGER);',
  "INSERT INTO novel(title, year) VALUES ('The Sea', 2005), ('Stoner', 1965);",
  'SELECT * FROM novel',
  'WHERE year < 2000;',
  '.mode json',
  'SELECT title FROM novel;',
  '.tables',
  '.nodes',
];

const shellPicture = async (cluster: Cluster): Promise<void> => {
  const args = ['shell', '--server', cluster.node(0).directory];
  takePicture('shell', renderScreen(await captureTerminal(args, shellInput, 8000)));
};

const statusPicture = async (cluster: Cluster): Promise<void> => {
  const load = await Load.start(cluster, 6, (message) => process.stderr.write(`${message}\n`));
  const args = ['status', '--watch', '--data', cluster.node(0).directory];
  const screen = await captureTerminal(args, [], 15_000);
  await load.stop();
  takePicture('status-watch', renderScreen(screen));
};

const cluster = emptyClusterAt({
  directory,
  portBase: Number(values['port-base']),
  nodeCount: values['shell-only'] ? 1 : 3,
  keepsAlive: true,
  nodeOptionsOf: () => ({ launch: { ...asInProduction, program }, runLaunch: {} }),
});
try {
  mkdirSync(target, { recursive: true });
  await formCluster(cluster);
  if (!values['shell-only']) await statusPicture(cluster);
  await shellPicture(cluster);
} finally {
  await cluster.stop();
  rmSync(directory, { recursive: true, force: true });
}
