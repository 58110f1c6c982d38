// Repeats a step of a pod. An exit would make the kubelet wait for up to five minutes.
import { report } from '#base/command-line/process-io.ts';
import { CodedError, describeFailure, messageOf } from '#base/errors.ts';
import { systemClock } from '#base/io/clock.ts';
import { pollUntil } from '#base/io/timers.ts';

const intervalMs = 2000;

/** Runs `step` until it returns true. Logs what it throws, unless that is unchanged. */
export const repeatUntil = async (step: () => boolean | Promise<boolean>): Promise<void> => {
  let lastFailure = '';
  const attempt = async (): Promise<boolean> => {
    try {
      const isDone = await step();
      lastFailure = '';
      return isDone;
    } catch (error) {
      const failure = error instanceof CodedError ? describeFailure(error) : messageOf(error);
      if (failure !== lastFailure) report(failure);
      lastFailure = failure;
      return false;
    }
  };
  await pollUntil(attempt, Number.POSITIVE_INFINITY, systemClock, intervalMs);
};
