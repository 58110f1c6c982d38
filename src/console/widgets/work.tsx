// The one rule for work in progress: whatever would end or hide it asks first. That is closing its
// panel, going to another page, logging out, and reloading or closing the tab.
import { effect, signal } from '@preact/signals';
import { useLayoutEffect } from 'preact/hooks';
import { identity } from '#console/api/session.ts';
import { Question } from './basics.tsx';

interface Work {
  /** What the user loses by leaving, as a sentence. */
  readonly loss: string;
  /** It goes on while another page of the console is shown. */
  readonly outlivesPage?: boolean;
  readonly stop?: () => void;
}

interface Departure {
  /** What the user leaves: a page or its panel, or the console as a whole. */
  readonly from: 'page' | 'console';
  readonly proceed: () => void;
  readonly stay?: () => void;
}

const works = signal<readonly Work[]>([]);
const pending = signal<Departure | undefined>(undefined);

// The next user must not be asked about the work of the last.
effect(() => {
  if (identity.value !== undefined) return;
  works.value = [];
  pending.value = undefined;
});

const worksEndedBy = (from: Departure['from']): readonly Work[] =>
  works.value.filter(({ outlivesPage }) => from === 'console' || !outlivesPage);

const stopWorks = (from: Departure['from']): void => {
  for (const { stop } of worksEndedBy(from)) stop?.();
};

const stay = (): void => {
  pending.value?.stay?.();
  pending.value = undefined;
};

/** Returns the function that ends it. */
export const beginWork = (work: Work): (() => void) => {
  works.value = [...works.value, work];
  return () => {
    works.value = works.value.filter((other) => other !== work);
    // The user should see how the work has ended.
    if (pending.value && worksEndedBy(pending.value.from).length === 0) stay();
  };
};

/** The component has work in progress while there is a `loss`. */
export const useWork = (loss: string | false): void =>
  useLayoutEffect(() => (loss === false ? undefined : beginWork({ loss })), [loss]);

/** Proceeds at once, unless that would end some work. */
export const leave = (departure: Departure): void => {
  if (worksEndedBy(departure.from).length === 0) departure.proceed();
  else pending.value = departure;
};

export const guardTab = (): void => {
  addEventListener('beforeunload', (event) => works.value.length > 0 && event.preventDefault());
  addEventListener('pagehide', () => stopWorks('console'));
};

export const LeaveQuestion = () => {
  const departure = pending.value;
  if (departure === undefined) return null;
  const confirm = (): void => {
    pending.value = undefined;
    // Stopping may take a request, which needs the login.
    stopWorks(departure.from);
    departure.proceed();
  };
  return (
    <Question title="Leave?" action="Leave" refusal="Stay" onConfirm={confirm} onClose={stay}>
      {worksEndedBy(departure.from).map(({ loss }) => (
        <p key={loss}>{loss}</p>
      ))}
    </Question>
  );
};
