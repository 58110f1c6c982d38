// Turns the output of the shell and of `--watch` into a page that shows their screen.
import xterm from '@xterm/headless';

export const terminalSize = { cols: 112, rows: 40 };

/** The lines that a terminal shows after this output, those that have scrolled away included. */
export const screenAfter = async (output: Uint8Array): Promise<string> => {
  const terminal = new xterm.Terminal({ ...terminalSize, allowProposedApi: true });
  await new Promise<void>((resolve) => terminal.write(output, resolve));
  const { active } = terminal.buffer;
  const lineAt = (_: unknown, at: number): string =>
    active.getLine(at)?.translateToString().trimEnd() ?? '';
  return Array.from({ length: active.length }, lineAt).join('\n');
};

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
