// A minimal terminal emulator, sufficient for the shell and `--watch`.

const escapeCharacter = String.fromCharCode(27);
/** Control sequences, and single characters. */
const tokenPattern = new RegExp(
  `${escapeCharacter}\\[[\\d;?]*[A-Za-z]|${escapeCharacter}.|[\\s\\S]`,
  'g',
);

/** A screen of unlimited height. */
export class Screen {
  readonly #lines: string[] = [''];
  #row = 0;
  #column = 0;

  /** Processes program output. */
  write(text: string): void {
    for (const [token] of text.matchAll(tokenPattern)) {
      if (token.length > 1) this.#control(token);
      else if (token === '\n') this.#moveTo(this.#row + 1, 0);
      else if (token === '\r') this.#column = 0;
      else if (token === '\b') this.#column = Math.max(0, this.#column - 1);
      else if (token >= ' ') this.#put(token);
    }
  }

  /** The lines, without trailing spaces. */
  get text(): string {
    return this.#lines.map((line) => line.trimEnd()).join('\n');
  }

  #put(character: string): void {
    const line = (this.#lines[this.#row] ?? '').padEnd(this.#column);
    this.#lines[this.#row] = line.slice(0, this.#column) + character + line.slice(this.#column + 1);
    this.#column += 1;
  }

  #moveTo(row: number, column: number): void {
    this.#row = Math.max(0, row);
    while (this.#lines.length <= this.#row) this.#lines.push('');
    this.#column = Math.max(0, column);
  }

  /** Colours and modes are ignored. */
  #control(token: string): void {
    const [first = 0, second = 0] = token.slice(2, -1).split(';').map(Number);
    const count = first || 1;
    const kind = token.at(-1) ?? '';
    if (kind === 'A') this.#moveTo(this.#row - count, this.#column);
    if (kind === 'B') this.#moveTo(this.#row + count, this.#column);
    if (kind === 'C') this.#moveTo(this.#row, this.#column + count);
    if (kind === 'D') this.#moveTo(this.#row, this.#column - count);
    if (kind === 'G') this.#moveTo(this.#row, count - 1);
    if (kind === 'H') this.#moveTo(count - 1, (second || 1) - 1);
    if (kind === 'J' && first >= 2) this.#lines.splice(0, this.#lines.length, '');
    else if (kind === 'J') this.#lines.splice(this.#row + 1);
    if (kind === 'J' || kind === 'K') {
      this.#lines[this.#row] = (this.#lines[this.#row] ?? '').slice(0, this.#column);
    }
  }
}

const lineHeight = 19;
const characterWidth = 8.45;

const escapeHtml = (text: string): string => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');

/** Renders a screen as a page and returns it with its dimensions. */
export const renderScreen = (
  text: string,
): { readonly html: string; readonly width: number; readonly height: number } => {
  const lines = text.trimEnd().split('\n');
  const columns = Math.max(60, ...lines.map((line) => line.length));
  const style = `body{margin:0;background:#181b1f;color:#d8d9da}pre{margin:14px;font:14px/${lineHeight}px 'DejaVu Sans Mono',monospace}`;
  return {
    html: `<!doctype html><meta charset="utf-8"><style>${style}</style><pre>${escapeHtml(lines.join('\n'))}</pre>`,
    width: Math.ceil(columns * characterWidth) + 28,
    height: lines.length * lineHeight + 28,
  };
};
