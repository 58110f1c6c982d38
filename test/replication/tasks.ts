// Leader tasks whose time the test controls.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { LeaderTasks } from '#replication/leader-tasks.ts';

export const createTasks = (time = { nowMs: 0 }) => {
  const clock = { monotonicMs: () => time.nowMs, wallMs: () => time.nowMs };
  const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });
  const alarms = new Alarms(log, clock.wallMs);
  const tasks = new LeaderTasks({ alarms, clock, log });
  /** Lets time pass, and then ticks. A run that waits for nothing has ended when it resolves. */
  const tick = async (ms = 100): Promise<void> => {
    time.nowMs += ms;
    tasks.tick();
    await nextTurn();
  };
  return { tasks, alarms, tick };
};
