// The login, and requests to the public API on its behalf. The server keeps no session: every
// request carries the credential, so a login ends as soon as that is revoked.
import { signal } from '@preact/signals';
import { notRespondingMessage } from './fetch-sender.ts';

export interface TableRules {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly views?: readonly string[];
  readonly schema?: boolean;
}

/** The response of `/whoami`. */
interface Identity {
  readonly user: string;
  readonly permissions: readonly string[];
  readonly tables?: TableRules;
}

interface Login {
  /** The Authorization header; empty for a client certificate. */
  readonly authorization: string;
  readonly expiresMs: number;
}

const loginMsMax = 8 * 3_600_000;
/** An idle page notices a revocation or new permissions after this time. */
const checkIntervalMs = 5000;
/** A node that hangs still accepts connections. */
const loginTimeoutMs = 10_000;

let login: Login | undefined;
export const identity = signal<Identity | undefined>(undefined);
/** Why the last login ended, unless the user ended it. */
export const logoutReason = signal('');

export const may = (permission: string): boolean =>
  identity.value?.permissions.some((name) => name === permission || name === 'all') === true;

/** Only decides what is offered. The server enforces the rules. */
export const mayAccess = (access: 'read' | 'write', table: string): boolean =>
  identity.value?.tables?.[access].some(
    (name) => name === '*' || name.toLowerCase() === table.toLowerCase(),
  ) ?? true;

/** The lower-case names of the tables and views that the user may read; undefined for all. */
export const listedTables = (): readonly string[] | undefined => {
  const rules = identity.value?.tables;
  if (rules === undefined || mayAccess('read', '*')) return undefined;
  return [...new Set([...rules.read, ...(rules.views ?? [])])].filter(
    (name) => !name.startsWith('pragma_'),
  );
};

export const mayReadSchema = (): boolean =>
  mayAccess('read', '*') || identity.value?.tables?.schema === true;

/** The error of a request or a statement. With status 0, there was no response at all. */
export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  /** Whether a write took effect. Only the server can say that it did not. */
  readonly applied: string;

  constructor(status: number, message: string, details: ErrorDetails = {}) {
    super(message);
    this.status = status;
    this.code = details.code ?? '';
    this.applied = details.applied ?? 'unknown';
  }
}

type ErrorDetails = Partial<Pick<ApiError, 'code' | 'applied'>>;

/** Resolves for any status. @throws ApiError */
const send = async (path: string, authorization: string, init: RequestInit): Promise<Response> => {
  const type = init.body instanceof Blob ? 'application/octet-stream' : 'application/json';
  const headers = new Headers(init.headers);
  if (init.body !== undefined) headers.set('content-type', type);
  if (authorization !== '') headers.set('authorization', authorization);
  // The page's own URL may contain credentials, which fetch refuses.
  const url = location.origin + path;
  return await fetch(url, { ...init, headers, redirect: 'error' }).catch(() => {
    throw new ApiError(0, notRespondingMessage);
  });
};

/** @throws ApiError */
const successful = async (response: Response): Promise<Response> => {
  if (response.ok) return response;
  const body: ErrorDetails & { error?: string } = await response.json().catch(() => ({}));
  const { status } = response;
  throw new ApiError(status, body.error ?? `The request failed with ${status}.`, body);
};

/** As a node would refuse a request without a login. */
const notLoggedIn = (): Response => {
  const message = 'You are not logged in.';
  const body = { error: message, message, code: 'UNAUTHORIZED', applied: 'no', retry: false };
  return Response.json(body, { status: 401 });
};

/** Resolves for any status. @throws ApiError if there is no response */
export const respond = async (path: string, init: RequestInit): Promise<Response> => {
  if (login !== undefined && Date.now() >= login.expiresMs) logOut('Your login has expired.');
  const current = login;
  if (current === undefined) return notLoggedIn();
  const response = await send(path, current.authorization, init);
  if (response.status === 401 && login === current) await checkLogin(current);
  return response;
};

/** @throws ApiError */
export const request = async (path: string, init: RequestInit = {}): Promise<Response> =>
  successful(await respond(path, init));

export const getJson = async <Body>(path: string, signal: AbortSignal): Promise<Body> =>
  (await request(path, { signal })).json();

const whoami = async ({ authorization }: Login): Promise<Identity> => {
  const signal = AbortSignal.timeout(loginTimeoutMs);
  const response = await successful(await send('/whoami', authorization, { signal }));
  const user: Identity = await response.json();
  if (user.permissions.some((name) => name === 'ui' || name === 'all')) return user;
  throw new ApiError(403, `${user.user} lacks the permission ui, which the console needs.`);
};

/** @throws ApiError */
export const logIn = async (authorization: string, expiresMs = Date.now() + loginMsMax) => {
  const user = await whoami({ authorization, expiresMs });
  login = { authorization, expiresMs };
  if (sessionStorage.getItem('user') !== user.user) sessionStorage.clear();
  sessionStorage.setItem('user', user.user);
  identity.value = user;
};

/** After an involuntary logout, the same user gets the text of the editor back. */
export const logOut = (reason = ''): void => {
  login = undefined;
  identity.value = undefined;
  logoutReason.value = reason;
  if (reason === '') sessionStorage.clear();
};

const checkLogin = async (current: Login): Promise<void> => {
  if (Date.now() >= current.expiresMs) return logOut('Your login has expired.');
  try {
    const user = await whoami(current);
    if (login === current && JSON.stringify(user) !== JSON.stringify(identity.value))
      identity.value = user;
  } catch (error) {
    const isRefused = error instanceof ApiError && [401, 403].includes(error.status);
    if (isRefused && login === current) logOut('Your credential has expired or was revoked.');
  }
};

// The credential lives in memory. To survive a reload, it is split with a one-time pad into two
// halves that are each useless: one in the tab's storage, and one in a cookie that expires within
// seconds. Browsers write tab storage to disk, so that must never hold the credential itself.
const padSeconds = 20;

const xor = (left: string, right: string): string =>
  Array.from(left, (byte, at) =>
    String.fromCharCode(byte.charCodeAt(0) ^ right.charCodeAt(at)),
  ).join('');

const setPad = (name: string, pad: string, seconds: number): void => {
  // biome-ignore lint/suspicious/noDocumentCookie: the asynchronous API may not finish on unload
  document.cookie = `${name}=${btoa(pad)}; max-age=${seconds}; path=/console/; secure; samesite=strict`;
};

const suspendLogin = (): void => {
  if (login === undefined) return;
  const text = JSON.stringify(login);
  const name = `pad-${crypto.randomUUID()}`;
  const pad = String.fromCharCode(...crypto.getRandomValues(new Uint8Array(text.length)));
  setPad(name, pad, padSeconds);
  sessionStorage.setItem('login', `${name} ${btoa(xor(text, pad))}`);
};

const takeSuspendedLogin = (): Login | undefined => {
  const [name, half = ''] = sessionStorage.getItem('login')?.split(' ') ?? [];
  if (name === undefined) return undefined;
  const cookie = document.cookie.split('; ').find((each) => each.startsWith(`${name}=`));
  sessionStorage.removeItem('login');
  setPad(name, '', 0);
  return cookie === undefined
    ? undefined
    : JSON.parse(xor(atob(half), atob(cookie.slice(name.length + 1))));
};

/** Resumes the login from before a reload, and keeps checking whether a login is still valid. */
export const startSession = async (): Promise<void> => {
  addEventListener('pagehide', suspendLogin);
  setInterval(() => login && void checkLogin(login), checkIntervalMs);
  try {
    const suspended = takeSuspendedLogin();
    if (suspended !== undefined && Date.now() < suspended.expiresMs)
      await logIn(suspended.authorization, suspended.expiresMs);
  } catch (error) {
    // The login page follows.
    if (error instanceof ApiError && error.status === 0) logoutReason.value = error.message;
  }
};
