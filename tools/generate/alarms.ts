// The files that follow from the table of alarms: both sets of Prometheus rules, and the reference.
import { posix } from 'node:path';
import {
  type AlarmKind,
  adviceFor,
  alarmKinds,
  unknownAlarm,
} from '#base/telemetry/alarm-table.ts';
import { type GeneratedFile, replaceIn } from './generated-file.ts';

/** How the plain rules and those of the chart differ. */
interface RuleSet {
  readonly alert: string;
  /** Further label matchers, each with a leading comma. */
  readonly matchers: string;
  /** As YAML. */
  readonly summary: string;
  /** An alert has only the name of its alarm. This sentence says how to see the message. */
  readonly command: string;
}

const formatRules = ({ alert, matchers, summary, command }: RuleSet): readonly string[] => {
  const rule = (matcher: string, labels: string, { alertAfterMinutes, action }: AlarmKind) => [
    `- alert: ${alert}`,
    `  expr: stockade_alarm{${matcher}${matchers}} == 1`,
    ...(alertAfterMinutes === undefined ? [] : [`  for: ${alertAfterMinutes}m`]),
    `  labels: { ${labels} }`,
    '  annotations:',
    `    summary: ${summary}`,
    `    action: ${JSON.stringify(`${command} ${action}`.trim())}`,
  ];
  return [
    // Without the label `alarm`, promtool would report rules of one name as duplicates.
    ...[...alarmKinds].flatMap(([name, kind]) =>
      rule(`alarm="${name}"`, `severity: ${kind.severity}, alarm: ${name}`, {
        ...kind,
        ...adviceFor(name),
      }),
    ),
    ...rule(`alarm!~"${[...alarmKinds.keys()].join('|')}"`, `severity: ${unknownAlarm.severity}`, {
      ...unknownAlarm,
      action: '',
    }),
  ];
};

const rulesFile = (path: string, indent: number, rules: RuleSet): GeneratedFile =>
  replaceIn(
    path,
    /(?<=Do not edit\.\n).*?(?= *# End of the generated rules)/s,
    formatRules(rules)
      .map((line) => `${' '.repeat(indent)}${line}\n`)
      .join(''),
  );

const formatRow = ([name, { severity, alertAfterMinutes, action, guide }]: [string, AlarmKind]) => {
  const link = guide === undefined ? '' : ` [More](${posix.relative('docs/reference', guide)})`;
  const delay = alertAfterMinutes === undefined ? 'at once' : `after ${alertAfterMinutes} min`;
  return `| \`${name}\` | ${severity} | ${delay} | ${action}${link} |\n`;
};

export const alarmFiles = (): readonly GeneratedFile[] => [
  rulesFile('config/prometheus/alerts.yaml', 6, {
    alert: 'StockadeAlarm',
    matchers: '',
    summary: '"{{ $labels.instance }} has the alarm {{ $labels.alarm }}"',
    command: 'Run `stockade status` on that node to see the message.',
  }),
  rulesFile('config/helm/stockade/templates/monitoring.yaml', 8, {
    alert: 'StockadePodAlarm',
    matchers: ', {{ $cluster }}',
    summary: '{{ quote "{{ $labels.pod }} has the alarm {{ $labels.alarm }}" }}',
    command: 'Run `stockade status` in that pod to see the message.',
  }),
  replaceIn(
    'docs/reference/alarms.md',
    /(?<=\|---\|\n).*/s,
    [...alarmKinds].map(formatRow).join(''),
  ),
];
