// Downloading and restoring a backup, each for a user with its permission.
import { effect, signal } from '@preact/signals';
import { useRef, useState } from 'preact/hooks';
import { formatBytes } from '#base/text/size.ts';
import {
  backupBytesMax,
  fetchBackup,
  isInWalMode,
  restoreBackup,
} from '#console/api/backup-file.ts';
import { getJson, identity, may } from '#console/api/session.ts';
import type { Status } from '#console/api/status.ts';
import { Button, Card, Notice, Page, Question, Spinner } from '#console/widgets/basics.tsx';
import { Command } from '#console/widgets/command.tsx';
import { messageOf, useLoad } from '#console/widgets/load.ts';
import { saveFile } from '#console/widgets/save-file.ts';

type Transfer =
  | { readonly kind: 'idle' }
  | { readonly kind: 'running' | 'done' | 'failed'; readonly text: string }
  | { readonly kind: 'too-large'; readonly command: readonly string[] };

// A transfer continues while the user looks at another page, and its outcome must not be lost.
const download = signal<Transfer>({ kind: 'idle' });
const restore = signal<Transfer>({ kind: 'idle' });
let downloadController = new AbortController();

effect(() => {
  if (identity.value !== undefined) return;
  downloadController.abort();
  download.value = { kind: 'idle' };
  restore.value = { kind: 'idle' };
});

const limit = formatBytes(backupBytesMax);

export const BackupTransfer = () =>
  may('backup') || may('load') ? (
    <div class="transfers">
      {may('backup') && <DownloadCard />}
      {may('load') && <RestoreCard />}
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
  downloadController = new AbortController();
  const cancelled = downloadController.signal;
  const name = `stockade-${new Date().toISOString().replaceAll(/[-:]|\.\d+/g, '')}.sqlite`;
  const showProgress = (bytes: number): void => {
    download.value = { kind: 'running', text: `Received ${formatBytes(bytes)}` };
  };
  download.value = { kind: 'running', text: 'Copying the database' };
  try {
    const file = (await isKnownTooLarge(cancelled))
      ? 'too-large'
      : await fetchBackup(cancelled, showProgress);
    if (file === 'too-large') {
      download.value = { kind: 'too-large', command: ['backup', 'backup.sqlite'] };
      return;
    }
    saveFile(name, file);
    download.value = { kind: 'done', text: `Downloaded ${name} (${formatBytes(file.size)}).` };
  } catch (error) {
    download.value = cancelled.aborted
      ? { kind: 'idle' }
      : { kind: 'failed', text: messageOf(error) };
  }
};

const DownloadCard = () => (
  <Card title="Download" note={`up to ${limit}`}>
    <div>
      <p>
        Saves a consistent copy of the database as an unencrypted SQLite file. Writes continue
        meanwhile.
      </p>
      {download.value.kind === 'running' ? (
        <Button icon="stop" onClick={() => downloadController.abort()}>
          Cancel
        </Button>
      ) : (
        <Button icon="download" onClick={() => void startDownload()}>
          Download a backup
        </Button>
      )}
      <TransferStatus transfer={download.value} />
    </div>
  </Card>
);

const startRestore = async (file: File): Promise<void> => {
  restore.value = { kind: 'running', text: `Restoring ${file.name}. Keep this tab open.` };
  try {
    await restoreBackup(file);
    restore.value = { kind: 'done', text: `The database was replaced with ${file.name}.` };
  } catch (error) {
    restore.value = { kind: 'failed', text: messageOf(error) };
  }
};

const RestoreCard = () => {
  const input = useRef<HTMLInputElement>(null);
  const [chosen, setChosen] = useState<File>();
  const choose = (chooser: HTMLInputElement): void => {
    const file = chooser.files?.[0];
    // Choosing the same file again would otherwise not be a change.
    chooser.value = '';
    if (file === undefined) return;
    const command = ['restore', `./${file.name}`, '--force', '--replace'];
    if (file.size <= backupBytesMax) setChosen(file);
    else restore.value = { kind: 'too-large', command };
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
          disabled={restore.value.kind === 'running'}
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
      return (
        <div class="progress">
          <Spinner />
          {transfer.text}
        </div>
      );
    case 'done':
      return <Notice tone="good">{transfer.text}</Notice>;
    case 'failed':
      return <Notice>{transfer.text}</Notice>;
    case 'too-large':
      return (
        <>
          <Notice tone="warn">It is larger than {limit}. Use this command instead:</Notice>
          <Command words={transfer.command} />
        </>
      );
  }
};
