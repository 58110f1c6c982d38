// Confines itself, then becomes the program in its arguments. A program cannot confine itself,
// because Landlock binds only the calling thread, and Node.js has already started others.
//
// Any failure ends the process: the plan asks only for what the probe has found to work.
import { processPlan } from './plan.ts';
import {
  dropCapabilities,
  forbidNewPrivileges,
  inheritOnly,
  restrictFiles,
  restrictSystemCalls,
} from './restrict.ts';

const { plan, environment } = processPlan();
// A confined process cannot change the mode of a file after creating it.
process.umask(0o077);
inheritOnly(plan.descriptors);
forbidNewPrivileges();
if (plan.capabilities) dropCapabilities();
if (plan.landlock > 0) restrictFiles(plan.grants, plan.landlock);
if (plan.seccomp) restrictSystemCalls(plan.isServer);
process.execve?.(process.execPath, [process.execPath, ...process.argv.slice(2)], environment);
