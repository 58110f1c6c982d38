// How a node and its cluster stand, as people read it.

import type { AdminMember, AdminStatus } from '#server/admin/admin-rpc.ts';
import { tableText } from '#table.ts';

const heads = ['NAME', 'ROLE', 'STATE', 'BEHIND', 'PEER', 'API'] as const;

const stateOf = ({ name, up, denied, silentMs }: AdminMember, leader: string): string => {
  if (denied === true) return 'denied';
  if (name === leader) return 'leads';
  if (up) return 'up';
  return silentMs === undefined ? 'down' : `down for ${secondsText(silentMs)}`;
};

const secondsText = (ms: number): string => {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds}s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 120 ? `${minutes}m` : `${Math.round(minutes / 60)}h`;
};

/** The members as one node sees them. How far they are behind only the leader knows. */
export const nodesText = ({ members, leader }: AdminStatus): string =>
  tableText([
    heads,
    ...members.map((member) => [
      member.name,
      member.role,
      stateOf(member, leader),
      member.name === leader ? '0' : String(member.entriesBehind ?? '-'),
      member.peerAddress,
      member.apiUrl,
    ]),
  ]);

/** What a node says of itself. */
export const statusText = (status: AdminStatus): string => {
  const { name, role, voter, ready, leader, appliedIndex, commitIndex } = status;
  const behind = commitIndex - appliedIndex;
  const facts: readonly (readonly [string, string])[] = [
    ['node', `${name}: ${role}, ${voter ? 'votes' : 'does not vote'}, ${readyText(ready)}`],
    ['leader', leader === '' ? 'none' : `${leader} in term ${status.term}`],
    ['applied', `${appliedIndex}${behind > 0 ? `, ${behind} behind` : ''}`],
    ['cluster', status.cluster],
    ['version', status.version],
    ...(status.alarms ?? []).map((alarm) => ['ALARM', alarm] as const),
  ];
  return `${tableText(facts)}\n${nodesText(status)}`;
};

const readyText = (ready: boolean): string => (ready ? 'ready' : 'not ready');
