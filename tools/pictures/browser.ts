// A minimal driver for headless Chromium over the DevTools protocol, for the console's screenshots
// and tests.
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The path on Debian. */
export const chromiumFile = '/usr/bin/chromium';

/** Generous, to allow for overloaded machines. */
const timeoutMs = 120_000;
const pollIntervalMs = 50;
/** Limits the lifetime of a leaked browser. */
const browserMsMax = 600_000;

type Parameters = Readonly<Record<string, unknown>>;

interface Message {
  readonly id?: number;
  readonly method?: string;
  readonly params?: Parameters;
  readonly result?: Parameters;
  readonly error?: { readonly message: string };
  readonly sessionId?: string;
}

interface PendingCall {
  readonly resolve: (result: Parameters) => void;
  readonly reject: (error: Error) => void;
}

/** Credentials for HTTP authentication. */
export interface Login {
  readonly username: string;
  readonly password: string;
}

/** The address that a starting browser writes to its standard error. */
const waitForDevToolsUrl = (child: ChildProcess): Promise<string> =>
  new Promise((resolve, reject) => {
    let text = '';
    child.stderr?.on('data', (chunk: Buffer) => {
      text += chunk.toString();
      const address = /DevTools listening on (ws:\S+)/.exec(text)?.[1];
      if (address !== undefined) resolve(address);
    });
    child.once('error', reject);
    child.once('exit', () => reject(new Error(`chromium exited: ${text.slice(-500)}`)));
  });

const connect = (address: string): Promise<WebSocket> =>
  new Promise((resolve, reject) => {
    const socket = new WebSocket(address);
    socket.addEventListener('open', () => resolve(socket));
    socket.addEventListener('error', () => reject(new Error(`no response at ${address}`)));
  });

/** One browser with one page. */
export class Browser {
  readonly #child: ChildProcess;
  readonly #directory: string;
  readonly #socket: WebSocket;
  readonly #pendingCalls = new Map<number, PendingCall>();
  readonly #login: Login;
  #session = '';
  #lastCallId = 0;
  /** Script errors and Content Security Policy violations. */
  readonly consoleErrors: string[] = [];
  /** The URLs that the page requested. */
  readonly requested: string[] = [];

  private constructor(child: ChildProcess, directory: string, socket: WebSocket, login: Login) {
    this.#child = child;
    this.#directory = directory;
    this.#socket = socket;
    this.#login = login;
    socket.addEventListener('message', ({ data }) => {
      this.#receive(JSON.parse(String(data)) as Message);
    });
  }

  /** Starts a browser that accepts any certificate. Use it only for local servers. */
  static async open(login: Login): Promise<Browser> {
    const directory = mkdtempSync(join(tmpdir(), 'stockade-browser-'));
    const args = [
      '--headless',
      '--no-sandbox',
      '--disable-gpu',
      '--hide-scrollbars',
      '--ignore-certificate-errors',
      '--disable-background-networking',
      '--no-first-run',
      `--user-data-dir=${directory}`,
      '--remote-debugging-port=0',
      'about:blank',
    ];
    const child = spawn(chromiumFile, args, {
      stdio: ['ignore', 'ignore', 'pipe'],
      timeout: browserMsMax,
    });
    const browser = new Browser(
      child,
      directory,
      await connect(await waitForDevToolsUrl(child)),
      login,
    );
    const { targetId } = await browser.#call('Target.createTarget', { url: 'about:blank' });
    const attachOptions = { targetId, flatten: true };
    const { sessionId } = await browser.#call('Target.attachToTarget', attachOptions);
    browser.#session = String(sessionId);
    for (const domain of ['Page', 'Runtime', 'Log', 'Network']) {
      await browser.#call(`${domain}.enable`, {});
    }
    await browser.#call('Fetch.enable', { handleAuthRequests: true });
    return browser;
  }

  /** Sets the viewport size in CSS pixels, and the preferred colour scheme. */
  async setViewport(width: number, height: number, dark: boolean): Promise<void> {
    const size = { width, height, deviceScaleFactor: 1, mobile: false };
    await this.#call('Emulation.setDeviceMetricsOverride', size);
    const value = dark ? 'dark' : 'light';
    const features = [{ name: 'prefers-color-scheme', value }];
    await this.#call('Emulation.setEmulatedMedia', { features });
  }

  async navigate(url: string): Promise<void> {
    await this.#call('Page.navigate', { url });
  }

  /** Evaluates an expression in the page and awaits its result. */
  async evaluate(expression: string): Promise<unknown> {
    const evaluation = { expression, awaitPromise: true, returnByValue: true };
    const { result, exceptionDetails } = await this.#call('Runtime.evaluate', evaluation);
    if (exceptionDetails !== undefined) throw new Error(JSON.stringify(exceptionDetails));
    return (result as { readonly value?: unknown }).value;
  }

  /** Waits until an expression is true in the page. */
  async waitFor(expression: string): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      // Evaluation fails during navigation.
      const value = await this.evaluate(`Boolean(${expression})`).catch(() => false);
      if (value === true) return;
      if (performance.now() > deadline) {
        const text = await this.evaluate('document.body.innerText').catch(() => '');
        throw new Error(
          `timed out waiting for ${expression}; ${this.consoleErrors.join('; ')}; ${String(text)}`,
        );
      }
      await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
    }
  }

  /** Types into the focused element. */
  async type(text: string): Promise<void> {
    await this.#call('Input.insertText', { text });
  }

  /** Presses Enter or Ctrl-Enter. */
  async pressEnter(control: boolean): Promise<void> {
    const key = { key: 'Enter', code: 'Enter', windowsVirtualKeyCode: 13 };
    const modifiers = control ? 2 : 0;
    for (const type of ['keyDown', 'keyUp']) {
      await this.#call('Input.dispatchKeyEvent', { type, modifiers, ...key });
    }
  }

  /** Sets the file of a file input. */
  async chooseFile(selector: string, file: string): Promise<void> {
    const { root } = await this.#call('DOM.getDocument', {});
    const { nodeId } = root as { readonly nodeId: number };
    const found = await this.#call('DOM.querySelector', { nodeId, selector });
    await this.#call('DOM.setFileInputFiles', { nodeId: found['nodeId'], files: [file] });
  }

  /** Takes a PNG screenshot. */
  async screenshot(): Promise<Buffer> {
    const { data } = await this.#call('Page.captureScreenshot', { format: 'png' });
    return Buffer.from(String(data), 'base64');
  }

  async close(): Promise<void> {
    const exit = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#socket.close();
    this.#child.kill();
    await exit;
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  #call(method: string, params: Parameters): Promise<Parameters> {
    this.#lastCallId += 1;
    const id = this.#lastCallId;
    const session = this.#session === '' ? {} : { sessionId: this.#session };
    this.#socket.send(JSON.stringify({ id, method, params, ...session }));
    return new Promise((resolve, reject) => this.#pendingCalls.set(id, { resolve, reject }));
  }

  #receive({ id, method, params = {}, result, error }: Message): void {
    if (id !== undefined) {
      const call = this.#pendingCalls.get(id);
      this.#pendingCalls.delete(id);
      if (error === undefined) call?.resolve(result ?? {});
      else call?.reject(new Error(error.message));
      return;
    }
    if (method === 'Fetch.requestPaused') this.#reply('Fetch.continueRequest', params, {});
    else if (method === 'Fetch.authRequired') {
      const { username, password } = this.#login;
      const authChallengeResponse = { response: 'ProvideCredentials', username, password };
      this.#reply('Fetch.continueWithAuth', params, { authChallengeResponse });
    } else if (method === 'Network.requestWillBeSent') {
      this.requested.push((params as { readonly request: { readonly url: string } }).request.url);
    } else if (method === 'Runtime.exceptionThrown')
      this.consoleErrors.push(JSON.stringify(params));
    else if (method === 'Log.entryAdded') {
      const { level, text } = (params as { readonly entry: Readonly<Record<string, string>> })
        .entry;
      if (level === 'error') this.consoleErrors.push(text ?? '');
    }
  }

  #reply(method: string, { requestId }: Parameters, extra: Parameters): void {
    // Navigation cancels pending requests.
    this.#call(method, { requestId, ...extra }).catch(() => {});
  }
}
