// Draws throughput ratios as an SVG bar chart. The scale is logarithmic, so that half and double
// have the same length.

export interface Bar {
  readonly label: string;
  readonly ratio: number;
}

const width = 820;
const top = 62;
const rowHeight = 26;

const xOf = (ratio: number): number =>
  Math.round(560 + 85 * Math.max(-2.5, Math.min(2.5, Math.log2(ratio))));

const text = (x: number, y: number, anchor: string, content: string): string =>
  `<text x="${x}" y="${y}" text-anchor="${anchor}">${content}</text>`;

export const chartOf = (bars: readonly Bar[]): string => {
  const height = top + bars.length * rowHeight + 10;
  const grid = [0.25, 0.5, 1, 2, 4].flatMap((ratio) => [
    `<path d="M${xOf(ratio)} ${top - 6}V${height - 10}" stroke="${ratio === 1 ? '#57606a' : '#e4e8ec'}"/>`,
    text(xOf(ratio), top - 12, 'middle', ratio === 1 ? 'rqlite' : `${ratio}×`),
  ]);
  const rows = bars.flatMap(({ label, ratio }, at) => {
    const y = top + at * rowHeight;
    const isFaster = ratio >= 1;
    return [
      text(16, y + 14, 'start', label),
      `<path d="M${xOf(1)} ${y}H${xOf(ratio)}v18H${xOf(1)}z" fill="${isFaster ? '#2b6cb0' : '#dd6b20'}"/>`,
      text(xOf(ratio) + (isFaster ? 6 : -6), y + 14, isFaster ? 'start' : 'end', ratio.toFixed(2)),
    ];
  });
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="sans-serif" font-size="13" fill="#24292f">`,
    '<title>Throughput relative to rqlite</title>',
    '<rect width="100%" height="100%" fill="#fff"/>',
    '<text x="16" y="26" font-size="15" font-weight="bold">Throughput relative to rqlite (higher is better)</text>',
    ...grid,
    ...rows,
    '</svg>\n',
  ].join('\n');
};
