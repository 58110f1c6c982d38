// The part of `stockade check` that needs a running node: what the cluster would survive, and what
// could be restored if it did not.
import { storeTrialMsMax } from '#backup/sharing/try-store.ts';
import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import { openAdminClient } from '#cli/cluster/admin-client.ts';
import { reportedAlarms } from '#cli/cluster/reported-alarms.ts';
import type { Survey } from '#cluster/renewal/renewal-messages.ts';
import type { AdminStatus } from '#protocol/admin-rpc.ts';
import type { SafetyReport } from '#server/admin/safety-report.ts';
import { checkHosts } from './check-hosts.ts';
import { type CheckLine, checkLine } from './check-line.ts';

export interface RunningNode {
  readonly status: AdminStatus;
  /** Undefined if the node could not report it. */
  readonly safety: SafetyReport | undefined;
  /** The members' certificates. Empty unless the node is a voter. */
  readonly certificates: Survey['reports'];
}

const unlessRefused = (error: unknown): undefined => {
  if (!(error instanceof CodedError)) throw error;
  return undefined;
};

const answerMsMax = 2 * storeTrialMsMax;

/** Resolves to undefined if the node is stopped. @throws CodedError `timeout` if it hangs */
export const askRunningNode = async (data: string): Promise<RunningNode | undefined> => {
  using client = await openAdminClient(data).catch(unlessRefused);
  if (client === undefined) return undefined;
  const asked = Promise.all([
    client.node.status('cluster').catch(unlessRefused),
    client.node.safetyReport().catch(unlessRefused),
    client.node.surveyCertificates('connected').catch(unlessRefused),
  ]);
  const replies = await withTimeout(asked, answerMsMax, undefined);
  if (replies === undefined) {
    throw new CodedError('timeout', `the node of ${data} is running, but does not respond`, {
      hint: 'See its log, and restart it.',
    });
  }
  const [status, safety, survey] = replies;
  return status && { status, safety, certificates: survey?.reports ?? [] };
};

export const checkCluster = (running: RunningNode | undefined): readonly CheckLine[] => {
  const subjects = 'backups, settings of the voters and renewal';
  if (running === undefined) {
    return [
      checkLine('cluster', 'unchecked', `its quorum, alarms, ${subjects} need a running node`),
    ];
  }
  const { status, safety, certificates } = running;
  if (!status.voter) {
    const detail = `only a voter knows its quorum, ${subjects}`;
    return [...checkAlarms(status), checkLine('cluster', 'unchecked', detail)];
  }
  const details =
    safety === undefined
      ? [checkLine('cluster', 'unchecked', `the running node does not report ${subjects}`)]
      : [...checkBackups(safety), ...checkSettings(safety), checkRenewal(safety)];
  return [
    checkQuorum(status),
    ...checkLag(status),
    ...details,
    ...checkHosts(status.members, certificates),
    ...checkAlarms(status),
  ];
};

const checkQuorum = ({ members, leader }: AdminStatus): CheckLine => {
  const what = 'fault tolerance';
  const voters = members.filter(({ role }) => role === 'voter');
  // A node that hangs stays connected for a while, so only an answer counts.
  const silent = voters.filter(({ answered }) => answered !== true).map(({ name }) => name);
  const answering = voters.length - silent.length;
  const spare = answering - (Math.floor(voters.length / 2) + 1);
  const count = `${answering} of ${voters.length} voters answer`;
  if (spare < 0 || leader === '') {
    const hint = 'Start the other voters, or see docs/guides/recovery.md.';
    return checkLine(
      what,
      'wrong',
      `there is no ${spare < 0 ? 'quorum' : 'leader'}: ${count}`,
      hint,
    );
  }
  const detail = `survives ${spare} ${spare === 1 ? 'failure' : 'failures'}: ${count}`;
  if (silent.length > 0)
    return checkLine(what, 'weak', detail, `Start or replace ${silent.join(', ')}.`);
  if (spare === 0) return checkLine(what, 'weak', detail, 'Three voters survive one failure.');
  return checkLine(what, 'ok', detail);
};

/** Under steady writes, a healthy follower is some batches behind. */
const lagEntriesMax = 10_000;

/** A voter that becomes the leader serves nothing until it has applied its log. */
const checkLag = ({ members }: AdminStatus): readonly CheckLine[] => {
  const what = 'lag of the voters';
  const voters = members.filter(({ role }) => role === 'voter');
  const lines = voters.flatMap(({ name, answered, lagEntries, applyingSeconds }) => {
    if (answered !== true || lagEntries === undefined)
      return [checkLine(what, 'unchecked', `${name} did not report`)];
    if (lagEntries <= (applyingSeconds === undefined ? lagEntriesMax : 0)) return [];
    const count = `${lagEntries} ${lagEntries === 1 ? 'entry' : 'entries'}`;
    const time =
      applyingSeconds === undefined ? '' : `, and has spent ${applyingSeconds} s on the next`;
    const hint = 'Let it catch up before you restart the leader.';
    return [checkLine(what, 'weak', `${name} has ${count} to apply${time}`, hint)];
  });
  return lines.length > 0 ? lines : [checkLine(what, 'ok', 'all have nearly applied the log')];
};

type Backups = NonNullable<SafetyReport['backups']>;

const newestMoment = 'newest restorable moment';

const checkBackups = ({ backups }: SafetyReport): readonly CheckLine[] => {
  if (backups !== null) return [checkNewest(backups), checkDrill(backups)];
  const detail = 'none: this node runs without backup.auto';
  return [checkLine(newestMoment, 'weak', detail, 'See docs/guides/backups.md.')];
};

const checkNewest = ({ newest, lagEntries, storeFailure }: Backups): CheckLine => {
  if (storeFailure !== null) {
    return checkLine(newestMoment, 'unchecked', `unknown: ${storeFailure.message}`);
  }
  if (newest === null) {
    const hint = 'Wait for the first backup, or see the alarms.';
    return checkLine(newestMoment, 'weak', 'unknown: the leader has reported none', hint);
  }
  const lag = lagEntries === 0 ? '' : `; ${lagEntries} later entries cannot be restored yet`;
  return checkLine(newestMoment, 'ok', `${newest.time} (entry ${newest.index})${lag}`);
};

const checkDrill = ({ drill }: Backups): CheckLine => {
  const what = 'last drill';
  const hint = 'To try a restore now, run: stockade backups verify';
  if (drill === null) return checkLine(what, 'unchecked', 'backup.auto.drillInterval is off', hint);
  if (drill.last_success === null) {
    return checkLine(what, 'unchecked', 'none has succeeded since the cluster started', hint);
  }
  const { at, checked, restored_at: restoredAt } = drill.last_success;
  const found =
    Date.parse(restoredAt) < Date.parse(at)
      ? `the checksums match, and at ${restoredAt} a restore`
      : 'a restore';
  if (checked === 'restore') return checkLine(what, 'ok', `${at}: ${found} succeeded`);
  return checkLine(what, 'weak', `${at}: only checksums, because the leader has no key`, hint);
};

const describeUncompared = (names: readonly string[]): string => `${names.join(', ')}: no answer`;

const checkSettings = ({
  compared,
  uncompared,
  differences,
}: SafetyReport): readonly CheckLine[] => {
  const what = 'settings of the voters';
  const lines = differences.map((difference) => checkLine(what, 'weak', difference));
  if (uncompared.length > 0)
    lines.push(checkLine(what, 'unchecked', describeUncompared(uncompared)));
  if (lines.length > 0) return lines;
  return [checkLine(what, 'ok', `no difference, as they run on ${compared.join(', ')}`)];
};

const checkRenewal = (safety: SafetyReport): CheckLine => {
  const what = 'certificate renewal';
  const { renewers, appointedRenewer, isRenewedByHand, uncompared } = safety;
  const hint = 'For automatic renewal, see docs/guides/certificates.md.';
  if (renewers.length > 0) return checkLine(what, 'ok', `by ${renewers.join(', ')}`);
  if (isRenewedByHand) return checkLine(what, 'unchecked', 'by hand or externally (ca.manual)');
  if (appointedRenewer !== '') {
    return checkLine(what, 'weak', `no voter is known to renew; ${appointedRenewer} did`, hint);
  }
  if (uncompared.length > 0) return checkLine(what, 'unchecked', describeUncompared(uncompared));
  return checkLine(
    what,
    'unchecked',
    'no voter renews: it must be done by hand or externally',
    hint,
  );
};

const checkAlarms = ({ members }: AdminStatus): readonly CheckLine[] => {
  const lines = reportedAlarms(members).map(({ node, name, text, advice }) => {
    // The text comes from another machine, and goes to a terminal.
    const detail = `${node}: ${text.replace(/\p{Cc}/gu, ' ')}`;
    return checkLine('alarms', name.endsWith('_expiring') ? 'soon' : 'wrong', detail, advice);
  });
  for (const { name, alarms } of members) {
    if (alarms === undefined)
      lines.push(checkLine('alarms', 'unchecked', `${name} did not report`));
  }
  return lines.length > 0 ? lines : [checkLine('alarms', 'ok', 'none on any member')];
};
