// Starts a node, notifies systemd and handles signals.

import { exitCodes } from '#base/command-line/exit-code.ts';
import { systemEffects } from '#base/io/effects.ts';
import { collectRegularly, disablePretenuring, setHeapGrowth } from '#base/io/garbage-collector.ts';
import { reportChildOutput } from '#base/ipc/child-output.ts';
import { disableCoreDumps, exitNow } from '#base/ipc/lifecycle.ts';
import { logOutput, relayLogLine } from '#base/telemetry/child-log.ts';
import { LogSink } from '#base/telemetry/log-sink.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { formatAddress, type NodeConfig, unknownVariables } from '#config/config.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { apiServerTitle } from '#server/api/api-servers.ts';
import { checkRuntime } from '#server/runtime-version.ts';
import { type StopMode, startServer } from '#server/server.ts';
import { type Notification, notifySystemd, startWatchdog } from './systemd.ts';

/** Runs a node until it is asked to stop. */
export const runNode = async (config: NodeConfig, supervised: boolean): Promise<void> => {
  const { level, format } = config.node.log;
  const logSink = new LogSink();
  process.on('exit', () => logSink.flushAtExit());
  const log = createLogger(level, format, { node: config.node.name, part: 'node' }, logSink);
  const apiLog = createLogger(level, format, { node: config.node.name, part: 'api' }, logSink);
  reportChildOutput((line) =>
    line.child === apiServerTitle ? relayLogLine(apiLog, line) : logOutput(log, line),
  );
  const runtimeWarning = checkRuntime();
  if (runtimeWarning !== undefined) log.warn(runtimeWarning);
  const variables = unknownVariables(processEnvironment());
  if (variables.length > 0) log.warn({ variables }, 'ignoring variables that are not settings');
  if (!disableCoreDumps()) {
    log.warn('cannot disable core dumps: a crash may write keys to disk');
  }
  const onFatal = (error: Error): void => {
    log.fatal({ err: error }, 'fatal error; the node is exiting');
    exitNow(exitCodes.failed);
  };
  process.on('uncaughtException', onFatal);
  process.on('unhandledRejection', (reason) => {
    onFatal(reason instanceof Error ? reason : new Error(String(reason)));
  });
  // A reload requested during startup is deferred until the node is running.
  let isReloadPending = false;
  let reload = (): void => {
    isReloadPending = true;
  };
  process.on('SIGHUP', () => reload());
  const node = await startServer({
    config,
    effects: systemEffects,
    log,
    logSink,
    onFatal,
  }).catch(async (error: unknown) => {
    // The reason for the failed start is printed last.
    await logSink.flush();
    throw error;
  });
  // Warnings of Node.js and the output of threads would block, too.
  process.stderr.write = (text: string | Uint8Array): boolean => {
    log.error({ text: Buffer.from(text).toString().trimEnd() }, 'output of the node process');
    return true;
  };
  const notify = (notification: Notification): Promise<void> =>
    notifySystemd(notification, processEnvironment(), (reason) => {
      log.warn({ notification, reason }, 'failed to notify systemd');
    });
  void node.serving.then(() => {
    const [http, peer] = [config.http.listen, config.peer.listen].map(formatAddress);
    log.info({ http, peer, memoryBytes: config.node.memoryBytes }, 'serving');
    // Each notification is a separate process, so wait for READY=1 to keep them in order.
    void notify('READY=1').then(() =>
      startWatchdog({
        environment: processEnvironment(),
        pid: process.pid,
        tickCount: () => node.tickCount(),
        feed: () => void notify('WATCHDOG=1'),
      }),
    );
    setHeapGrowth(50);
    collectRegularly();
    disablePretenuring();
  });
  reload = () => void node.reload();
  if (isReloadPending) reload();
  const mode = await waitForStop(supervised);
  log.info('stopping: running requests finish, leadership is transferred');
  void notify('STOPPING=1');
  // A second Ctrl-C means "now". A second SIGTERM does not: one that is sent to the process group
  // arrives both directly and through each launcher.
  process.once('SIGINT', () => exitNow(exitCodes.failed));
  await node.stop(mode);
  log.info('stopped');
  await logSink.flush();
  exitNow(exitCodes.done);
};

/** Resolves on SIGTERM, SIGINT or, under a supervisor, the end of standard input. */
const waitForStop = (supervised: boolean): Promise<StopMode> =>
  new Promise((resolve) => {
    process.on('SIGTERM', () => resolve('drain'));
    process.on('SIGINT', () => resolve('prompt'));
    if (!supervised) return;
    process.stdin.on('end', () => resolve('prompt'));
    process.stdin.on('close', () => resolve('prompt'));
    process.stdin.resume();
  });
