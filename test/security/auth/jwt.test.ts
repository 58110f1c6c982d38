// JSON Web Tokens from a real OpenID Connect server, and from a fixed key as in libSQL.
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { decodeJwt, SignJWT, UnsecuredJWT } from 'jose';
import { openAuth } from '#security/auth/auth.ts';
import { lenientRules, parseAuthFile } from '#security/auth/auth-file.ts';
import { fetchPauseMs, keysAgeMsMax } from '#security/auth/jwt/issuer-keys.ts';
import { eventually } from '#test/harness/wait.ts';
import { SocketClient } from '#test/http/hrana/socket-client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { newSigningKey, OidcIssuer } from './oidc-issuer.ts';

const root = { username: 'root', password: 'a password', perms: ['all'] };
const userOf = (username: string, ...signers: readonly object[]) => ({
  username,
  password: null,
  perms: ['query', 'execute', 'backup'],
  signers,
});

const fixed = generateKeyPairSync('ed25519');
const rawKey = fixed.publicKey.export({ format: 'jwk' }).x;
const signFixed = (claims: object, key = fixed.privateKey): Promise<string> =>
  new SignJWT({ ...claims }).setProtectedHeader({ alg: 'EdDSA' }).sign(key);

const setUp = async (context: TestContext, { trustsCa = true } = {}) => {
  const issuer = await OidcIssuer.start();
  let users: readonly object[] = [
    userOf('app', issuer.signer({ sub: 'billing' })),
    userOf('libsql', { public_key: rawKey }),
  ];
  let elapsedMs = 0;
  const auth = openAuth({
    ...lenientRules,
    readText: () => JSON.stringify([root, ...users]),
    readIssuerCa: trustsCa ? () => issuer.ca : undefined,
    wallMs: () => Date.now() + elapsedMs,
    nowMs: () => elapsedMs,
    processKey: 'a key',
  });
  context.after(() => {
    issuer.close();
    return auth.close();
  });
  /** The login or the reason for its rejection, found in the same steps as the API server takes. */
  const logIn = async (token: string) => {
    const cached = auth.authenticateCached(`Bearer ${token}`, '192.0.2.1');
    if (cached !== undefined) return cached;
    const decision = await auth.authenticate(`Bearer ${token}`, '192.0.2.1');
    assert.ok(decision.kind !== 'wait');
    return decision.kind === 'authenticated' ? decision.login : decision.reason;
  };
  return {
    issuer,
    auth,
    logIn,
    /** The name of the user, or the reason. */
    outcome: async (token: string | Promise<string>): Promise<string> => {
      const login = await logIn(await token);
      return typeof login === 'string' ? login : login.principal.name;
    },
    advance: (ms: number) => {
      elapsedMs += ms;
    },
    setUsers: (...next: readonly object[]) => {
      users = next;
      return auth.reload();
    },
  };
};

test("an issuer's tokens log in, also after it changes its keys", async (context) => {
  const { issuer, logIn, outcome, advance } = await setUp(context);
  const [oldKey, oldToken] = [issuer.key, await issuer.token()];
  const login = await logIn(oldToken);
  assert.ok(typeof login !== 'string', JSON.stringify(login));
  assert.deepEqual([login.principal.name, login.by, login.subject], ['app', 'jwt', 'billing']);

  issuer.publish(newSigningKey(), oldKey);
  advance(fetchPauseMs);
  assert.equal(await outcome(issuer.token()), 'app');
  assert.equal(await outcome(oldToken), 'app');

  issuer.publish(issuer.key);
  await eventually('the withdrawn key is refused', async () => {
    advance(keysAgeMsMax + 1);
    return /NO_MATCHING_KEY/.test(await outcome(oldToken));
  });
  assert.equal(await outcome(issuer.token()), 'app');
});

test('a key works if it is listed twice, or shares its ID with another', async (context) => {
  const { issuer, outcome, advance } = await setUp(context);
  const other = { ...newSigningKey(), kid: issuer.key.kid };
  issuer.listedKeys = [other, other];
  assert.match(await outcome(issuer.sign({})), /SIGNATURE_VERIFICATION_FAILED/);
  issuer.listedKeys = [other, issuer.key, issuer.key];
  advance(fetchPauseMs);
  assert.equal(await outcome(issuer.sign({})), 'app');
  assert.match(await outcome(issuer.sign({ exp: 1 })), /JWT_EXPIRED/);
});

const minuteMs = 60_000;

test('JWT-04 the first token with a withdrawn key is refused, even if the issuer is slow', async (context) => {
  const { issuer, outcome, advance } = await setUp(context);
  const token = issuer.sign({});
  assert.equal(await outcome(token), 'app');
  issuer.state = 'failing';
  advance(6 * minuteMs);
  assert.equal(await outcome(token), 'app');
  issuer.state = 'up';
  issuer.delayMs = 600;
  issuer.publish(newSigningKey());
  advance(6 * minuteMs);
  assert.match(await outcome(token), /NO_MATCHING_KEY/);
});

test('JWT-04 a key that is replaced under the same ID works, and ends the logins of the old one', async (context) => {
  const { issuer, logIn, outcome, advance } = await setUp(context);
  const oldToken = issuer.sign({});
  const login = await logIn(oldToken);
  assert.ok(typeof login !== 'string');
  issuer.publish({ ...newSigningKey(), kid: issuer.key.kid });
  advance(fetchPauseMs);
  assert.equal(await outcome(issuer.sign({})), 'app');
  assert.equal(login.current(), undefined);
  assert.match(await outcome(oldToken), /SIGNATURE_VERIFICATION_FAILED/);
});

test('JWT-04 a WebSocket is closed when its key is withdrawn, without any further login', async (context) => {
  const issuer = await OidcIssuer.start();
  context.after(() => issuer.close());
  let nowMs = 0;
  const { port, certificate } = await openTestApiServer(context, {
    authFile: JSON.stringify([root, userOf('app', issuer.signer({ sub: 'billing' }))]),
    authNowMs: () => nowMs,
    issuerCa: issuer.ca,
  });
  const openSocket = async (): Promise<SocketClient> => {
    const client = new SocketClient(port, { ca: certificate.ca });
    context.after(() => client.socket.terminate());
    assert.equal(await client.hello(issuer.sign({})), 'ok');
    return client;
  };
  const withdrawn = await openSocket();
  issuer.publish(newSigningKey(), issuer.key);
  nowMs += fetchPauseMs;
  const kept = await openSocket();
  issuer.publish(issuer.key);
  nowMs += 5 * minuteMs;
  assert.match(await withdrawn.closed, /^1008 The credential has expired or was revoked/);
  assert.equal((await kept.send(1, { type: 'open_stream' }))[0]?.error, undefined);
});

test('JWT-05 while the issuer is down its keys work for 24 hours, and that is reported', async (context) => {
  const { issuer, auth, logIn, outcome, advance } = await setUp(context);
  const token = issuer.sign({ exp: Date.now() / 1000 + 7 * 86_400 });
  const login = await logIn(token);
  assert.ok(typeof login !== 'string');
  issuer.state = 'failing';
  advance(24 * 60 * minuteMs);
  assert.equal(await outcome(token), 'app');
  advance(1);
  assert.match(await outcome(token), /cannot be fetched.*503/);
  assert.equal(login.current(), undefined);
  assert.match(auth.unreachableIssuers().join(), /cannot be fetched.*503.*24 hours/);
  issuer.state = 'up';
  advance(minuteMs);
  await eventually('the keys are fetched without a login', () =>
    Promise.resolve(auth.unreachableIssuers().length === 0),
  );
  assert.equal(await outcome(token), 'app');
});

test('a required claim may be nested, a number or a Boolean, and its name may contain dots', async (context) => {
  const { issuer, outcome, setUsers } = await setUp(context);
  const url = 'https://shop.example.com/roles';
  const cases = [
    ['realm_access.roles', 'cashier', { realm_access: { roles: ['staff', 'cashier'] } }, true],
    ['realm_access.roles', 'cashier', { realm_access: { roles: ['staff'] } }, false],
    ['realm_access.roles', 'cashier', { realm_access: null, roles: 'cashier' }, false],
    ['kubernetes.io.pod.name', 'api', { 'kubernetes.io': { pod: { name: 'api' } } }, true],
    [url, 'dba', { [url]: ['dba'] }, true],
    ['a.b', 'nested', { 'a.b': 'exact', a: { b: 'nested' } }, false],
    ['tenant', '42', { tenant: 42 }, true],
    ['tenant', '42', { tenant: [7, 42] }, true],
    ['tenant', '42', { tenant: 420 }, false],
    ['tenant', '42', { tenant: [[42]] }, false],
    ['tenant', String(2 ** 53), { tenant: 2 ** 53 }, false],
    ['admin', 'true', { admin: true }, true],
    ['admin', 'true', { admin: false }, false],
    ['admin', 'null', { admin: null }, false],
    ['admin', 'undefined', {}, false],
    ['groups.length', '1', { groups: ['a'] }, false],
    ['constructor.name', 'Object', {}, false],
    ['.a', '1', { a: 1 }, false],
  ] as const;
  for (const [name, value, claims, fits] of cases) {
    setUsers(userOf('app', issuer.signer({ [name]: value })));
    const expected = fits ? /^app$/ : /no user has a signer for its audience/;
    assert.match(await outcome(issuer.sign(claims)), expected, JSON.stringify([name, claims]));
  }
});

test('JWT-06 an address that the issuer has not verified does not log in', async (context) => {
  const { issuer, outcome, setUsers } = await setUp(context);
  const email = 'ada@example.com';
  const accepted = async (claims: Readonly<Record<string, string>>) => {
    setUsers(userOf('ada', issuer.signer(claims)));
    const values = [true, 'true', undefined, false, 'false', 'False', 0];
    const outcomes = await Promise.all(
      values.map((email_verified) => outcome(issuer.sign({ email, email_verified }))),
    );
    return values.filter((_, at) => outcomes[at] === 'ada');
  };
  assert.deepEqual(await accepted({ email, email_verified: 'true' }), [true, 'true']);
  assert.deepEqual(await accepted({ email }), [true, 'true', undefined]);
});

test('JWT-01 a forged, expired or foreign token is rejected', async (context) => {
  const { issuer, outcome } = await setUp(context);
  const good = await issuer.token();
  const claims = decodeJwt(good);
  const { kid, publicKey } = issuer.key;
  const withSecret = (secret: string | Buffer) =>
    new SignJWT(claims).setProtectedHeader({ alg: 'HS256', kid }).sign(Buffer.from(secret));
  const stranger = newSigningKey();
  const jwk = stranger.publicKey.export({ format: 'jwk' });
  const withOwnKey = new SignJWT(claims)
    .setProtectedHeader({ alg: 'RS256', kid, jwk })
    .sign(stranger.privateKey);
  const nowSeconds = Date.now() / 1000;
  const cases = [
    [new UnsecuredJWT(claims).encode(), /ALG_NOT_ALLOWED/],
    [new UnsecuredJWT({}).encode(), /no user has a signer for its issuer/],
    [withSecret(publicKey.export({ type: 'spki', format: 'pem' })), /ALG_NOT_ALLOWED/],
    [withOwnKey, /SIGNATURE_VERIFICATION_FAILED/],
    [signFixed(claims), /NO_MATCHING_KEY/],
    [issuer.token('billing', 'https://other.test'), /no user has a signer for its audience/],
    [issuer.token('stranger'), /no user has a signer for its audience/],
    [issuer.sign({ sub: 'root' }), /no user has a signer for its audience/],
    [issuer.sign({ sub: 'app' }), /no user has a signer for its audience/],
    [issuer.sign({ iss: `${issuer.url}/` }), /no user has a signer for its issuer/],
    [issuer.sign({ exp: nowSeconds - 1 }), /expired/i],
    [issuer.sign({ exp: nowSeconds - 3600 }), /EXPIRED/],
    [issuer.sign({ exp: undefined }), /\(exp\)/],
    [issuer.sign({ nbf: nowSeconds + 3600 }), /\(nbf\)/],
    ['a.b.c', /INVALID/],
  ] as const;
  for (const [token, reason] of cases) assert.match(await outcome(token), reason);
  assert.equal(await outcome(good), 'app');
  assert.equal(await outcome(issuer.sign({ nbf: nowSeconds + 30 })), 'app');
});

test('JWT-01 keys are fetched only from a server with a trusted certificate', async (context) => {
  const { issuer, outcome } = await setUp(context, { trustsCa: false });
  assert.match(await outcome(issuer.token()), /cannot be fetched.*certificate/);
});

test('all claims of a signer must fit, and those of only one user', async (context) => {
  const { issuer, outcome, setUsers } = await setUp(context);
  const subject = 'system:serviceaccount:shop:api';
  setUsers(
    userOf('pod', issuer.signer({ sub: subject, team: 'shop' })),
    userOf('dba', issuer.signer({ groups: 'dba' }), issuer.signer({ email: 'ada@example.com' })),
  );
  assert.equal(await outcome(issuer.sign({ sub: subject, team: 'shop' })), 'pod');
  assert.match(await outcome(issuer.sign({ sub: subject })), /no user/);
  const ada = { email: 'ada@example.com' };
  assert.equal(await outcome(issuer.sign({ groups: ['staff', 'dba'], ...ada })), 'dba');
  assert.match(await outcome(issuer.sign({ ...ada, email_verified: false })), /no user/);
  assert.match(await outcome(issuer.sign({ sub: subject, team: 'shop', ...ada })), /fits both/);
});

test('a login ends when its token expires, or its signer moves or goes', async (context) => {
  const { issuer, logIn, outcome, advance, setUsers } = await setUp(context);
  const token = await issuer.token();
  const login = await logIn(token);
  assert.ok(typeof login !== 'string');
  setUsers(userOf('other', issuer.signer({ sub: 'billing' })));
  assert.equal(login.current(), undefined);
  assert.equal(setUsers(userOf('app')).revoked.length, 1);
  assert.equal(login.current(), undefined);
  assert.notEqual(await outcome(token), 'app');
  setUsers(userOf('app', issuer.signer({ sub: 'billing' })));
  assert.equal(login.current()?.name, 'app');
  advance(3_600_000);
  assert.equal(login.current(), undefined);
});

test('JWT-02 unknown key IDs cause one fetch per pause, also while the issuer fails', async (context) => {
  const { issuer, outcome, advance } = await setUp(context);
  const tokens = Array.from({ length: 100 }, (_, at) => issuer.sign({}, `k${at}`));
  const flood = async (): Promise<number> => {
    const before = issuer.fetches;
    advance(fetchPauseMs);
    assert.ok(!(await Promise.all(tokens.map(outcome))).includes('app'));
    for (const token of tokens) assert.notEqual(await outcome(token), 'app');
    return issuer.fetches - before;
  };
  assert.equal(await flood(), 2, 'the configuration and the keys');
  issuer.state = 'failing';
  assert.equal(await flood(), 1);
});

test('JWT-02 known keys and other logins work while the issuer is down', async (context) => {
  const { issuer, auth, outcome, advance } = await setUp(context);
  assert.equal(await outcome(issuer.token()), 'app');
  for (const state of ['failing', 'silent'] as const) {
    issuer.state = state;
    advance(keysAgeMsMax + 1);
    assert.equal(await outcome(issuer.sign({ jti: state })), 'app');
    assert.equal(await outcome(signFixed({})), 'libsql');
    const basic = `Basic ${btoa('root:a password')}`;
    assert.equal((await auth.authenticate(basic, '192.0.2.1')).kind, 'authenticated');
  }
});

test('JWT-03 a fixed key names one user, and its claims can only take rights away', async (context) => {
  const { auth, logIn, outcome } = await setUp(context);
  for (const [claims, permissions] of [
    [{ sub: 'root' }, ['query', 'execute', 'backup']],
    [{ a: 'rw', id: null }, ['query', 'execute', 'backup']],
    [{ a: 'ro' }, ['query']],
  ] as const) {
    const login = await logIn(await signFixed(claims));
    assert.ok(typeof login !== 'string');
    assert.deepEqual([...login.principal.permissions], permissions);
    const atLeader = auth.currentPrincipal('libsql', login.tokenId, '192.0.2.1');
    assert.equal(atLeader, login.principal);
    assert.equal(auth.currentPrincipal('root', login.tokenId, '192.0.2.1'), undefined);
  }
  for (const claims of [{ a: 'roa' }, { id: 'db' }, { p: { ro: { ns: ['db'] } } }, { perm: [] }])
    assert.match(await outcome(signFixed(claims)), /the claim/);
  assert.match(await outcome(signFixed({ exp: 1 })), /EXPIRED/);
  assert.match(await outcome(signFixed({}, generateKeyPairSync('ed25519').privateKey)), /no user/);
});

test('an auth file with an unsafe or unclear signer is refused', () => {
  const issuer = { issuer: 'https://id.example.com', audience: 'stockade' };
  const pem = fixed.publicKey.export({ type: 'spki', format: 'pem' });
  const cases = [
    [[userOf('a', issuer)], /all of "issuer", "audience" and "claims"/],
    [[userOf('a', { ...issuer, claims: {} })], /at least one claim/],
    [[userOf('a', { ...issuer, public_key: rawKey })], /cannot be combined/],
    [[userOf('a', { public_key: 'short' })], /Ed25519/],
    [[userOf('a', { public_key: rawKey }), userOf('b', { public_key: pem })], /listed twice/],
    [[{ ...userOf('*', { public_key: rawKey }), perms: [] }], /anonymous/],
  ] as const;
  for (const [users, reason] of cases)
    assert.throws(() => parseAuthFile(JSON.stringify([root, ...users]), lenientRules), reason);
});
