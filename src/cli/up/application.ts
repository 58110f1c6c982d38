// Runs the command of `stockade up -- COMMAND`, with the cluster's address and credentials.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { isatty } from 'node:tty';
import { report, type StopRequest } from '#base/command-line/process-io.ts';
import { messageOf } from '#base/errors.ts';
import { systemClock } from '#base/io/clock.ts';
import { readTextFile, writePrivateText } from '#base/io/file-streams.ts';
import { systemErrorCode, systemFiles } from '#base/io/file-system.ts';
import { pollUntil } from '#base/io/timers.ts';
import { readPrivateText, readPublicText } from '#config/data-directory/node-files.ts';
import { processEnvironment, targetVariable } from '#config/process-environment.ts';
import { nodeUrlsOf, type UpLayout } from './layout.ts';
import { openScratch } from './scratch.ts';

/** How long what the command has left running may take to exit. */
const leftoverGraceMs = 2000;

/** As in a shell. */
const [cannotRunCode, notFoundCode] = [126, 127];
export const exitCodeOfSignal = (signal: NodeJS.Signals): number => 128 + constants.signals[signal];

/** Resolves to the exit code that a shell would report. Starts nothing once `stop` is requested. */
export const runApplication = async (
  [program = '', ...args]: readonly string[],
  layout: UpLayout,
  stop?: StopRequest,
): Promise<number> => {
  await using scratch = openScratch();
  const environment = await environmentFor(layout, scratch.directory);
  if (stop?.isRequested()) return exitCodeOfSignal('SIGINT');
  // A process group of its own lets signals reach all that the command starts. But with Node.js it
  // comes with a new session, in which the command would lose its terminal.
  const hasTerminal = [0, 1, 2].some(isatty);
  const child = spawn(program, args, {
    stdio: 'inherit',
    env: environment,
    detached: !hasTerminal,
  });
  if (child.pid === undefined) {
    const [error]: unknown[] = await once(child, 'error');
    const isMissing = systemErrorCode(error) === 'ENOENT';
    report(`${program}: ${isMissing ? 'command not found' : messageOf(error)}`);
    return isMissing ? notFoundCode : cannotRunCode;
  }
  const pid = hasTerminal ? child.pid : -child.pid;
  scratch.adopt('command', pid);
  const forward = (signal: NodeJS.Signals): void => {
    // The terminal has sent Ctrl-C to the command too, and a second one often means "abort".
    const hasIt = hasTerminal && signal === 'SIGINT';
    if (!hasIt && (child.exitCode ?? child.signalCode) === null) sendSignal(pid, signal);
  };
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, forward);
  await once(child, 'exit');
  sendSignal(pid, 'SIGTERM');
  const hasEnded = await pollUntil(() => !sendSignal(pid, 0), leftoverGraceMs, systemClock);
  if (hasEnded) scratch.release('command');
  return child.exitCode ?? exitCodeOfSignal(child.signalCode ?? 'SIGKILL');
};

/** False if there is no such process or group. */
const sendSignal = (pid: number, signal: NodeJS.Signals | 0): boolean => {
  try {
    return process.kill(pid, signal);
  } catch {
    return false;
  }
};

/** The system's bundle of CA certificates on Debian, Fedora, SUSE and macOS. */
const systemCaFiles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
];
const caFileBytesMax = 16 * 1024 * 1024;

const readFirstOf = async (paths: readonly (string | undefined)[]): Promise<string | undefined> => {
  for (const path of paths) {
    const text = path && (await readTextFile(path, caFileBytesMax).catch(() => undefined));
    if (text) return text;
  }
  return undefined;
};

const environmentFor = async (layout: UpLayout, directory: string) => {
  const inherited = processEnvironment();
  const ca = readPublicText(layout.httpsCa, systemFiles);
  // Each variable names one file, and the command must go on trusting the CAs that it had.
  const writeBundle = async (name: string, others: string): Promise<string> => {
    const path = join(directory, name);
    await writePrivateText(path, `${ca}\n${others}`);
    return path;
  };
  const extraCas = await readFirstOf([inherited['NODE_EXTRA_CA_CERTS']]);
  const systemCas = await readFirstOf([inherited['SSL_CERT_FILE'], ...systemCaFiles]);
  return {
    ...inherited,
    DATABASE_URL: layout.url,
    DATABASE_URLS: nodeUrlsOf(layout),
    DATABASE_TOKEN: readPrivateText(layout.applicationToken, systemFiles).trim(),
    DATABASE_CA: layout.httpsCa,
    NODE_EXTRA_CA_CERTS:
      extraCas === undefined ? layout.httpsCa : await writeBundle('extra.crt', extraCas),
    SSL_CERT_FILE: await writeBundle('all.crt', systemCas ?? rootCertificates.join('\n')),
    [targetVariable]: layout.root,
  };
};
