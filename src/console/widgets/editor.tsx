// The SQL editor: CodeMirror with SQLite's dialect and completion from the schema.
// It adds no closing bracket or quote, so that what runs is what was typed.
import {
  acceptCompletion,
  autocompletion,
  type CompletionContext,
  type CompletionSource,
  completeFromList,
  completionKeymap,
  ifNotIn,
} from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { SQLDialect, SQLite, schemaCompletionSource } from '@codemirror/lang-sql';
import { bracketMatching, HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { Compartment } from '@codemirror/state';
import { EditorView, keymap, lineNumbers, placeholder } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { RefObject } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { endsInProse } from '#console/sql/script.ts';
import { functionNames, keywords, otherWords } from '#console/sql/vocabulary.ts';

/** Column names by table. */
export type Schema = Readonly<Record<string, readonly string[]>>;

const highlighting = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: 'var(--keyword)' },
  { tag: tags.string, color: 'var(--string)' },
  { tag: [tags.number, tags.bool, tags.null], color: 'var(--number)' },
  { tag: tags.comment, color: 'var(--muted)' },
]);

const theme = EditorView.theme({
  '&': { height: '100%' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: '13.5px / 1.65 var(--mono)', fontVariantLigatures: 'none' },
  '.cm-content': { padding: '12px 0', caretColor: 'var(--text)' },
  '.cm-gutters': { background: 'var(--surface)', color: 'var(--muted)', border: 'none' },
  '.cm-lineNumbers .cm-gutterElement': { padding: '0 10px 0 18px' },
  '.cm-placeholder': { color: 'var(--muted)' },
  '.cm-tooltip': {
    background: 'var(--surface)',
    border: '1px solid var(--line)',
    borderRadius: '6px',
    boxShadow: 'var(--shadow)',
    overflow: 'hidden',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul': { font: '13px var(--mono)' },
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li': { padding: '4px 10px' },
  '.cm-tooltip-autocomplete ul li[aria-selected]': {
    background: 'var(--accent-soft)',
    color: 'var(--accent)',
  },
  '.cm-completionDetail': { color: 'var(--muted)', fontStyle: 'normal' },
});

/** CodeMirror's dialect would put backticks around every name that has a capital letter. */
const dialect = SQLDialect.define({
  ...SQLite.spec,
  // Without `null`, `true` and `false`, which have the color of values.
  keywords: [...keywords, ...otherWords]
    .filter((word) => !/^(?:null|true|false)$/.test(word))
    .join(' '),
  builtin: '',
  caseInsensitiveIdentifiers: true,
  identifierQuotes: '"`',
});

const completeWord = ifNotIn(
  ['QuotedIdentifier', '.', 'CompositeIdentifier'],
  completeFromList([
    ...[...keywords, ...otherWords].map((word) => ({ label: word.toUpperCase(), boost: -1 })),
    ...functionNames.map((label) => ({ label, detail: 'function', boost: -2 })),
  ]),
);

/** CodeMirror completes columns only after `table.`. This adds those of the tables in the text. */
const columnCompletionOf = (schema: Schema) => (context: CompletionContext) => {
  const word = context.matchBefore(/[.'"]?\w+/);
  if (word === null || /^\W/.test(word.text)) return null;
  const words = new Set(context.state.doc.toString().toLowerCase().split(/\W+/));
  const options = Object.entries(schema)
    .filter(([table]) => words.has(table.toLowerCase()))
    .flatMap(([detail, columns]) => columns.map((label) => ({ label, detail, boost: 1 })))
    .filter(({ label }) => /^\w+$/.test(label));
  return { from: word.from, options, validFor: /^\w*$/ };
};

/** It asks our tokenizer, because CodeMirror's parser may lag behind the text. */
const outsideProse =
  (source: CompletionSource): CompletionSource =>
  (context) =>
    endsInProse(context.state.sliceDoc(0, context.pos)) ? null : source(context);

const languageOf = (schema: Schema) => [
  dialect.language,
  ...[schemaCompletionSource({ dialect, schema }), completeWord, columnCompletionOf(schema)].map(
    (source) => dialect.language.data.of({ autocomplete: outsideProse(source) }),
  ),
];

const language = new Compartment();

export const Editor = (props: {
  readonly view: RefObject<EditorView | null>;
  readonly initialText: string;
  readonly schema: Schema | undefined;
  readonly onChange: (text: string) => void;
  readonly onRun: () => void;
}) => {
  const host = useRef<HTMLDivElement>(null);
  const latest = useRef(props);
  latest.current = props;

  useLayoutEffect(() => {
    const run = (): boolean => {
      latest.current.onRun();
      return true;
    };
    const view = new EditorView({
      // In a document, CodeMirror would add a style element, which the security policy forbids.
      ...(host.current && { parent: host.current.attachShadow({ mode: 'open' }) }),
      doc: props.initialText,
      extensions: [
        keymap.of([
          { key: 'Mod-Enter', run },
          { key: 'Tab', run: acceptCompletion },
          // Enter begins a line, whether or not a completion has just appeared.
          ...completionKeymap.filter(({ key }) => key !== 'Enter'),
          ...defaultKeymap,
          ...historyKeymap,
        ]),
        language.of(languageOf({})),
        lineNumbers(),
        history(),
        bracketMatching(),
        autocompletion({ icons: false, filterStrict: true, defaultKeymap: false }),
        syntaxHighlighting(highlighting),
        placeholder('SELECT * FROM …'),
        theme,
        EditorView.lineWrapping,
        EditorView.contentAttributes.of({ 'aria-label': 'SQL', tabindex: '0' }),
        EditorView.updateListener.of(({ docChanged, state }) => {
          if (docChanged) latest.current.onChange(state.doc.toString());
        }),
      ],
    });
    props.view.current = view;
    view.focus();
    return () => view.destroy();
  }, []);

  useEffect(() => {
    props.view.current?.dispatch({ effects: language.reconfigure(languageOf(props.schema ?? {})) });
  }, [props.schema]);

  return <div ref={host} class="editor" />;
};
