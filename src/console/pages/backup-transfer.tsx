// Downloading and restoring a backup, each for a user with its permission.
import { computed, effect, signal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import { formatBytes } from '#base/text/size.ts';
import {
  backupBytesMax,
  fetchBackup,
  isInWalMode,
  restoreBackup,
} from '#console/api/backup-file.ts';
import { ApiError, getJson, identity, logoutReason, may } from '#console/api/session.ts';
import type { Status } from '#console/api/status.ts';
import { Button, Card, Notice, Page, Progress, Question } from '#console/widgets/basics.tsx';
import { Command } from '#console/widgets/command.tsx';
import { messageOf, useLoad } from '#console/widgets/load.ts';
import { saveFile } from '#console/widgets/save-file.ts';
import { beginWork } from '#console/widgets/work.tsx';

type Transfer =
  | { readonly kind: 'idle' }
  | { readonly kind: 'running'; readonly text: string; readonly cancel?: () => void }
  | { readonly kind: 'done' | 'failed' | 'unknown'; readonly text: string }
  | { readonly kind: 'use-command'; readonly text: string; readonly command: readonly string[] };

// A transfer continues while the user looks at another page, and its outcome must not be lost.
const download = signal<Transfer>({ kind: 'idle' });
const restore = signal<Transfer>({ kind: 'idle' });

/** The tab's storage has the name of the file until the outcome of its restore is known. */
const restoringKey = 'restoring';

const restoreBeforeReload = (): Transfer => {
  const name = sessionStorage.getItem(restoringKey);
  sessionStorage.removeItem(restoringKey);
  if (name === null) return { kind: 'idle' };
  const text = `This tab lost track of the restore of ${name}. That may have replaced the database, or may still, so check its contents.`;
  return { kind: 'unknown', text };
};

const userName = computed(() => identity.value?.user);

// Each login starts anew.
effect(() => {
  const last = download.peek();
  if (last.kind === 'running') last.cancel?.();
  download.value = { kind: 'idle' };
  restore.value = userName.value === undefined ? { kind: 'idle' } : restoreBeforeReload();
});

const limit = formatBytes(backupBytesMax);
const statusPauseMs = 2000;

const tooLarge = (...command: readonly string[]): Transfer => ({
  kind: 'use-command',
  text: `It is larger than ${limit}.`,
  command,
});

/** A user who has lost the permission during a restore still sees how that has ended. */
const seesRestore = (): boolean => may('load') || restore.value.kind !== 'idle';

export const seesTransfers = (): boolean => may('backup') || seesRestore();

export const BackupTransfer = () =>
  seesTransfers() ? (
    <div class="transfers">
      {may('backup') && <DownloadCard />}
      {seesRestore() && <RestoreCard />}
    </div>
  ) : null;

/** The backups page of a user who may not see the schedule. */
export const BackupTransferPage = () => (
  <Page title="Backups" note="Seeing the schedule needs the permissions admin and status">
    <BackupTransfer />
  </Page>
);

/** Spares the node a copy of a database that the console would then refuse. */
const isKnownTooLarge = async (cancelled: AbortSignal): Promise<boolean> => {
  if (!may('status')) return false;
  const { store } = await getJson<Status>('/status', cancelled);
  return (store.sqlite3.size ?? 0) > backupBytesMax;
};

const startDownload = async (): Promise<void> => {
  const controller = new AbortController();
  const cancelled = controller.signal;
  const cancel = (): void => controller.abort();
  const endWork = beginWork({ loss: 'The download is cancelled.', outlivesPage: true });
  const name = `stockade-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}.sqlite`;
  const showProgress = (bytes: number): void => {
    download.value = { kind: 'running', text: `Received ${formatBytes(bytes)}`, cancel };
  };
  download.value = { kind: 'running', text: 'Copying the database', cancel };
  try {
    const file = (await isKnownTooLarge(cancelled))
      ? 'too-large'
      : await fetchBackup(cancelled, showProgress);
    if (file === 'too-large') {
      download.value = tooLarge('backup', 'backup.sqlite');
      return;
    }
    saveFile(name, file);
    download.value = { kind: 'done', text: `Downloaded ${name} (${formatBytes(file.size)}).` };
  } catch (error) {
    download.value = cancelled.aborted
      ? { kind: 'idle' }
      : { kind: 'failed', text: messageOf(error) };
  } finally {
    endWork();
  }
};

const DownloadCard = () => (
  <Card title="Download" note={`up to ${limit}`}>
    <div>
      <p>
        Saves a consistent copy of the database as an unencrypted SQLite file. Writes continue
        meanwhile.
      </p>
      <Button
        icon="download"
        disabled={download.value.kind === 'running'}
        onClick={() => void startDownload()}
      >
        Download a backup
      </Button>
      <TransferStatus transfer={download.value} />
    </div>
  </Card>
);

type Applied = 'yes' | 'no' | 'unknown';

const runRestore = async (file: File): Promise<readonly [Applied, Transfer]> => {
  try {
    if ((await restoreBackup(file)) === 'restored')
      return ['yes', { kind: 'done', text: `The database was replaced with ${file.name}.` }];
    const text =
      'The database was not changed. This SQL has no BEGIN and COMMIT, so it is not a dump, and can only add to the database.';
    return ['no', { kind: 'use-command', text, command: ['restore', `./${file.name}`, '--force'] }];
  } catch (error) {
    // A reload gets here too, because it fails the request before the page is gone.
    const applied = error instanceof ApiError && error.applied === 'no' ? 'no' : 'unknown';
    return [applied, { kind: 'failed', text: messageOf(error) }];
  }
};

/** Anyone may see the login page, so these do not name the file. */
const outcomesAfterLogout: Readonly<Record<Applied, string>> = {
  yes: 'Your restore has replaced the database.',
  no: 'Your restore was stopped, and the database was not changed.',
  unknown: 'Your restore may have replaced the database, so check its contents.',
};

const startRestore = async (file: File): Promise<void> => {
  const user = userName.value;
  restore.value = { kind: 'running', text: `Restoring ${file.name}. Keep this tab open.` };
  const loss = `The restore of ${file.name} may still replace the database, and you will not see whether it does.`;
  const endWork = beginWork({ loss, outlivesPage: true });
  sessionStorage.setItem(restoringKey, file.name);
  const [applied, outcome] = await runRestore(file);
  endWork();
  if (userName.value === user) restore.value = outcome;
  else if (userName.value === undefined && logoutReason.value !== '')
    logoutReason.value += ` ${outcomesAfterLogout[applied]}`;
  else return;
  if (applied !== 'unknown') sessionStorage.removeItem(restoringKey);
};

/** Whether the node has a load, which may be from before a reload, or from another user. */
const useRunningLoad = (): boolean => {
  const { value, isLoading } = useLoad(
    async (cancelled) =>
      may('status') && (await getJson<Status>('/status', cancelled)).load_running,
    [restore.value],
    statusPauseMs,
  );
  return value === true && !isLoading;
};

const RestoreCard = () => {
  const input = useRef<HTMLInputElement>(null);
  const [chosen, setChosen] = useState<File>();
  const isOtherRunning = useRunningLoad() && restore.value.kind !== 'running';
  const choose = (chooser: HTMLInputElement): void => {
    const file = chooser.files?.[0];
    // Choosing the same file again would otherwise not be a change.
    chooser.value = '';
    if (file === undefined) return;
    if (file.size <= backupBytesMax) setChosen(file);
    else restore.value = tooLarge('restore', `./${file.name}`, '--force', '--replace');
  };
  return (
    <Card title="Restore" note={`up to ${limit}`}>
      <div>
        <p>
          Replaces the database on every node with a SQLite file or an SQL dump, which may be
          gzipped.
        </p>
        <Button
          icon="upload"
          disabled={restore.value.kind === 'running' || !may('load')}
          onClick={() => input.current?.click()}
        >
          Restore from a file…
        </Button>
        <input
          ref={input}
          type="file"
          hidden
          onChange={({ currentTarget }) => choose(currentTarget)}
        />
        {isOtherRunning && <Progress>A restore or another load is running on this node.</Progress>}
        <TransferStatus transfer={restore.value} />
      </div>
      {chosen && <RestoreQuestion file={chosen} onClose={() => setChosen(undefined)} />}
    </Card>
  );
};

const RestoreQuestion = ({
  file,
  onClose,
}: {
  readonly file: File;
  readonly onClose: () => void;
}) => {
  const [typed, setTyped] = useState('');
  const mayLackWrites = useLoad(() => isInWalMode(file), [file]).value;
  return (
    <Question
      title="Replace the whole database?"
      action="Replace database"
      isDisabled={typed.trim().toLowerCase() !== 'replace'}
      onConfirm={() => {
        onClose();
        void startRestore(file);
      }}
      onClose={onClose}
    >
      <p>
        Every node of the cluster at <b>{location.host}</b> gets the contents of <b>{file.name}</b>{' '}
        ({formatBytes(file.size)}). Users and settings stay as they are.
      </p>
      <Notice tone="warn">
        All tables and rows that are not in this file are lost. To be able to go back, take a backup
        first.
      </Notice>
      {mayLackWrites && (
        <Notice tone="warn">
          If there is a file {file.name}-wal beside it, the latest writes are in that file, and are
          not restored. Combine the two with <code>VACUUM INTO</code> first.
        </Notice>
      )}
      <label>
        Type “replace” to confirm
        <input
          autocomplete="off"
          value={typed}
          onInput={({ currentTarget }) => setTyped(currentTarget.value)}
        />
      </label>
    </Question>
  );
};

const TransferStatus = ({ transfer }: { readonly transfer: Transfer }) => {
  switch (transfer.kind) {
    case 'idle':
      return null;
    case 'running':
      return <Progress onCancel={transfer.cancel}>{transfer.text}</Progress>;
    case 'unknown':
      return <Notice tone="warn">{transfer.text}</Notice>;
    case 'done':
      return <Notice tone="good">{transfer.text}</Notice>;
    case 'failed':
      return <Notice>{transfer.text}</Notice>;
    case 'use-command':
      return (
        <>
          <Notice tone="warn">{transfer.text} Use this command instead:</Notice>
          <Command words={transfer.command} />
        </>
      );
  }
};
