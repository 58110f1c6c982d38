// A `stockade` command for this node and user, for work that is too large for a browser.
import { identity } from '#console/api/session.ts';
import { Code } from './basics.tsx';

/** For a POSIX shell. A terminal would act on a pasted control character even within quotes. */
const quoteWord = (word: string): string =>
  /^[\w./:-]+$/.test(word)
    ? word
    : `'${word.replaceAll(/\p{Cc}/gu, '?').replaceAll("'", "'\\''")}'`;

export const Command = (props: {
  readonly words: readonly string[];
  /** The file for its standard output. */
  readonly output?: string;
}) => {
  const lines = [
    ['stockade', ...props.words],
    ['--server', location.origin],
    ['--ca', 'CA_FILE', '--user', identity.value?.user ?? ''],
  ];
  return (
    <>
      <Code>
        {lines.map((words) => words.map(quoteWord).join(' ')).join(' \\\n  ')}
        {props.output && ` > ${quoteWord(props.output)}`}
      </Code>
      <p>
        <code>CA_FILE</code> is <code>stockade-data/https-ca.crt</code> after <code>npm start</code>{' '}
        or <code>stockade up</code>, and otherwise the cluster's <code>client-ca.crt</code>.
      </p>
    </>
  );
};
