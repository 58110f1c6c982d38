// Stand-ins for the driver and the apply feed, whose events a test emits itself.
import { EventEmitter } from 'node:events';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';

export const createDriver = (members: Partial<RaftDriver> = {}): RaftDriver =>
  Object.assign(new EventEmitter(), { drain: () => undefined }, members) as RaftDriver;

export const createFeed = (members: Partial<ApplyFeed> = {}): ApplyFeed =>
  Object.assign(new EventEmitter(), members) as ApplyFeed;
