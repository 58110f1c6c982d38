// The small parts that all pages share.
import type { ComponentChildren, ComponentProps } from 'preact';
import { useId, useLayoutEffect, useRef } from 'preact/hooks';
import { formatRelative, formatTime } from './format.ts';

interface Parent {
  readonly children?: ComponentChildren;
}

/** Strokes on a square of 24. */
const icons = {
  query: 'M4 6l6 6-6 6M13 18h7',
  table: 'M4 5h16v14H4zM4 10h16M10 10v9',
  view: 'M2 12c5-9 15-9 20 0-5 9-15 9-20 0zM12 9.5a2.5 2.5 0 1 0 .01 0',
  cluster: 'M9.5 3h5v5h-5zM3 16h5v5H3zM16 16h5v5h-5zM12 8v4M5.5 16v-4h13v4',
  security: 'M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2 2 4-4',
  history: 'M4 12a8 8 0 1 0 2.5-5.8L4 8.5M4 4v4.5h4.5M12 8v4l3 2',
  play: 'M7 5l12 7-12 7z',
  stop: 'M6 6h12v12H6z',
  plan: 'M5 4v14h6M5 10h6M15 10h5M15 18h5M9 4h11',
  download: 'M12 4v11M7 11l5 5 5-5M5 20h14',
  upload: 'M12 16V5M7 9l5-5 5 5M5 20h14',
  trash: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5',
  follow: 'M5 12h14M13 6l6 6-6 6',
  refresh: 'M20 12a8 8 0 1 1-2.5-5.8L20 8.5M20 4v4.5h-4.5',
  filter: 'M4 6h16M7 12h10M10 18h4',
  plus: 'M12 5v14M5 12h14',
  close: 'M6 6l12 12M18 6L6 18',
  left: 'M15 6l-6 6 6 6',
  right: 'M9 6l6 6-6 6',
  up: 'M12 19V5M6 11l6-6 6 6',
  down: 'M12 5v14M6 13l6 6 6-6',
  check: 'M5 12l5 5 9-10',
  alert: 'M12 4l9.5 16h-19zM12 10v4M12 17v.01',
  theme: 'M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z',
  logout: 'M10 4H5v16h5M15 8l4 4-4 4M19 12H9',
};

export type IconName = keyof typeof icons;

export const Icon = ({ name }: { readonly name: IconName }) => (
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
    <path d={icons[name]} />
  </svg>
);

type ButtonProps = ComponentProps<'button'> & {
  readonly icon?: IconName;
  /** The name of a button that shows only its icon. */
  readonly label?: string;
  /** People click it several times in a row on purpose, as to turn pages. */
  readonly isRepeatable?: boolean;
};

/**
 * The second click of a double click does nothing. It would repeat the first, or undo it through a
 * button that has just appeared in the same place.
 */
export const Button = ({ icon, label, isRepeatable, onClick, children, ...rest }: ButtonProps) => (
  <button
    type="button"
    aria-label={label}
    title={label}
    onClick={(event) =>
      event.detail > 1 && !isRepeatable ? event.preventDefault() : onClick?.(event)
    }
    {...rest}
  >
    {icon && <Icon name={icon} />}
    {children}
  </button>
);

/** One choice out of a few, with the keyboard behavior of radio buttons. */
export const Segments = <Choice extends string>(props: {
  readonly label: string;
  readonly choices: readonly Choice[];
  readonly value: Choice;
  readonly onChange: (choice: Choice) => void;
}) => {
  const name = useId();
  return (
    <div class="segments" role="radiogroup" aria-label={props.label}>
      {props.choices.map((choice) => (
        <label key={choice}>
          <input
            type="radio"
            name={name}
            checked={choice === props.value}
            onChange={() => props.onChange(choice)}
          />
          {choice}
        </label>
      ))}
    </div>
  );
};

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

/** The outcome of an action, for a `Notice`. */
export interface Message {
  readonly tone: Tone;
  readonly text: string;
}

export const Badge = ({ tone = 'plain', children }: Parent & { readonly tone?: Tone }) => (
  <span class={`badge ${tone}`}>{children}</span>
);

/** Shows nothing without a message. */
export const Notice = ({ tone = 'bad', children }: Parent & { readonly tone?: Tone }) =>
  children ? (
    <div class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <Icon name={tone === 'good' ? 'check' : 'alert'} />
      <div>{children}</div>
    </div>
  ) : null;

export const Empty = (props: Parent & { readonly icon: IconName; readonly title: string }) => (
  <div class="empty">
    <Icon name={props.icon} />
    <strong>{props.title}</strong>
    <div>{props.children}</div>
  </div>
);

/** A statement or a command. */
export const Code = ({ children }: Parent) => (
  // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
  <pre class="code" tabIndex={0}>
    {children}
  </pre>
);

export const Spinner = () => <div class="spinner" role="status" aria-label="Loading" />;

/**
 * Running work. Its Cancel has a place of its own, which the button that starts the work never
 * takes, so that no second click does the opposite of the first, however late it comes.
 */
export const Progress = (props: Parent & { readonly onCancel?: (() => void) | undefined }) => (
  <div class="progress">
    <Spinner />
    <span>{props.children}</span>
    {props.onCancel && (
      <Button icon="stop" onClick={props.onCancel}>
        Cancel
      </Button>
    )}
  </div>
);

export const Time = ({ time }: { readonly time: string }) => (
  <time dateTime={time} title={formatTime(time)}>
    {formatRelative(time)}
  </time>
);

/** A page that scrolls as a whole. */
export const Page = (
  props: Parent & { readonly title: string; readonly note: ComponentChildren },
) => (
  // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
  <div class="page" tabIndex={0}>
    <header>
      <h1>{props.title}</h1>
      <p>{props.note}</p>
    </header>
    {props.children}
  </div>
);

export const Card = (
  props: Parent & { readonly title: string; readonly note?: ComponentChildren },
) => (
  <section class="card" aria-label={props.title}>
    <header>
      <h2>{props.title}</h2>
      <p>{props.note}</p>
    </header>
    {props.children}
  </section>
);

/** Large figures, each with a caption and a detail. */
export const Figures = (props: {
  readonly figures: readonly (readonly [string, ComponentChildren, ComponentChildren])[];
}) => (
  <dl class="figures">
    {props.figures.map(([caption, figure, detail]) => (
      <div key={caption} class="card">
        <dt>{caption}</dt>
        <dd>{figure}</dd>
        <dd>{detail}</dd>
      </div>
    ))}
  </dl>
);

/** A short table. `columns` maps each heading to the content of its cells. */
export const List = <Item,>(props: {
  readonly items: readonly Item[];
  readonly columns: Readonly<Record<string, (item: Item) => ComponentChildren>>;
  readonly class?: string;
  readonly empty?: string;
  readonly keyOf?: (item: Item) => string;
}) =>
  props.items.length === 0 ? (
    <p class="none">{props.empty}</p>
  ) : (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class={`list ${props.class ?? ''}`} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {Object.keys(props.columns).map((heading) => (
              <th key={heading}>{heading}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {props.items.map((item, at) => (
            <tr key={props.keyOf?.(item) ?? at}>
              {Object.entries(props.columns).map(([heading, cell]) => (
                <td key={heading} data-heading={heading}>
                  {cell(item)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );

/** A modal panel, in which the browser traps the focus. It is open while it is rendered. */
export const Panel = (
  props: Parent & {
    readonly title: string;
    readonly placement?: 'side' | 'center';
    readonly onClose: () => void;
  },
) => {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    return () => queueMicrotask(() => opener instanceof HTMLElement && opener.focus());
  }, []);
  return (
    <dialog
      ref={dialog}
      class={props.placement}
      aria-label={props.title}
      onKeyDown={(event) => {
        if (event.key !== 'Escape' || event.isComposing) return;
        event.preventDefault();
        props.onClose();
      }}
      // The browser also closes it by itself, as for a phone's Back, but `onClose` may ask first.
      onClose={() => {
        dialog.current?.showModal();
        props.onClose();
      }}
    >
      <header>
        <h2>{props.title}</h2>
        <Button class="quiet" icon="close" label="Close" onClick={props.onClose} />
      </header>
      {props.children}
    </dialog>
  );
};

/** Asks before a destructive action. The children say what it will do. */
export const Question = (
  props: Parent & {
    readonly title: string;
    /** The text of the button that confirms. */
    readonly action: string;
    /** The text of the other button. */
    readonly refusal?: string;
    readonly isDisabled?: boolean;
    /** The action has begun, and can no longer be cancelled. */
    readonly isBusy?: boolean;
    readonly onConfirm: () => void;
    readonly onClose: () => void;
  },
) => (
  <Panel title={props.title} placement="center" onClose={props.onClose}>
    <div class="fields">{props.children}</div>
    <footer>
      {props.isBusy ? (
        <Spinner />
      ) : (
        <Button onClick={props.onClose}>{props.refusal ?? 'Cancel'}</Button>
      )}
      <Button class="danger" disabled={props.isDisabled || props.isBusy} onClick={props.onConfirm}>
        {props.action}
      </Button>
    </footer>
  </Panel>
);
