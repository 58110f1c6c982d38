// The login form.
import type { TargetedSubmitEvent } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, logIn, logoutReason } from '#console/api/session.ts';
import { Button, Notice, Segments } from '#console/widgets/basics.tsx';
import { messageOf } from '#console/widgets/load.ts';

const refusals = {
  Password: 'The user or password is wrong, or this address may not log in.',
  Token: 'The token is wrong, has expired or was revoked.',
  Certificate: 'The browser presented no certificate of a user. Import one, and restart it.',
};

type Method = keyof typeof refusals;

const authorizationOf = (method: Method, form: FormData): string => {
  const field = (name: string) => form.get(name) as string;
  if (method === 'Certificate') return '';
  if (method === 'Token') return `Bearer ${encodeURI(field('token').trim())}`;
  const bytes = new TextEncoder().encode(`${field('user').trim()}:${field('password')}`);
  return `Basic ${btoa(String.fromCharCode(...bytes))}`;
};

export const LoginPage = () => {
  const [method, setMethod] = useState<Method>('Password');
  const [failure, setFailure] = useState('');
  const [isBusy, setBusy] = useState(false);

  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setFailure('');
    logoutReason.value = '';
    logIn(authorizationOf(method, new FormData(event.currentTarget))).catch((error: unknown) => {
      setFailure(
        error instanceof ApiError && error.status === 401 ? refusals[method] : messageOf(error),
      );
      setBusy(false);
    });
  };

  return (
    <main class="login">
      <form class="card" onSubmit={submit}>
        <img src="icon.svg" alt="" width="44" height="44" />
        <header>
          <h1>Log in to Stockade</h1>
          <p>{location.host}</p>
        </header>
        <Segments
          label="Log in with"
          choices={['Password', 'Token', 'Certificate']}
          value={method}
          onChange={setMethod}
        />
        {method === 'Password' && (
          <>
            <label>
              User
              <input name="user" required autofocus autocomplete="username" autocapitalize="off" />
            </label>
            <label>
              Password
              <input name="password" type="password" required autocomplete="current-password" />
            </label>
          </>
        )}
        {method === 'Token' && (
          <label>
            Token or JSON Web Token
            <input name="token" type="password" required autocomplete="off" />
          </label>
        )}
        {method === 'Certificate' && <p>Uses the client certificate that this browser presents.</p>}
        <Notice tone="warn">{logoutReason.value}</Notice>
        <Notice>{failure}</Notice>
        <Button type="submit" class="primary" aria-disabled={isBusy}>
          {isBusy ? 'Logging in…' : 'Log in'}
        </Button>
      </form>
      <p>
        A new cluster has the user <code>admin</code>, whose password is in the file{' '}
        <code>admin.password</code>.
      </p>
    </main>
  );
};
