// The dashboard and the alert rules match the metrics that a node exports.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { errorDescriptions } from '#base/errors.ts';
import { parseYaml } from '#base/io/yaml-text.ts';
import { families } from '#base/telemetry/families.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';

const config = join(import.meta.dirname, '..', '..', 'config');
const readConfig = (path: string): string => readFileSync(join(config, path), 'utf8');

/** Metric names. A histogram is queried by the names of its series. */
const metricNames = (expression: string): readonly string[] =>
  (expression.match(/(?<!:)\bstockade_(?!cluster\b)[a-z_]+\b/g) ?? []).map((name) => {
    const family = name.replace(/_(?:bucket|sum|count)$/, '');
    return families[family]?.type === 'histogram' ? family : name;
  });

interface Rules {
  readonly groups: readonly {
    readonly rules: readonly {
      /** Absent in a recording rule. */
      readonly alert?: string;
      readonly expr: string;
      readonly labels: { readonly severity: string };
      readonly annotations: { readonly summary: string; readonly action: string };
    }[];
  }[];
}

interface Dashboard {
  readonly panels: readonly {
    readonly type: string;
    readonly title: string;
    readonly targets?: readonly { readonly expr: string }[];
  }[];
}

const rules = (parseYaml(readConfig('prometheus/alerts.yaml')) as Rules).groups.flatMap(
  (group) => group.rules,
);
const { panels } = JSON.parse(readConfig('grafana/stockade.json')) as Dashboard;
const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

test('every metric in an alert or panel is exported', () => {
  for (const expression of [...rules.map(({ expr }) => expr), ...expressions]) {
    for (const name of metricNames(expression))
      assert.ok(name in families, `${name} in ${expression}`);
    for (const [, codes = ''] of expression.matchAll(/code=~"([^"]+)"/g)) {
      for (const code of codes.split('|')) assert.ok(code in errorDescriptions, code);
    }
  }
});

test('every alert has a summary, a severity, and advice that begins with a command', () => {
  const alerts = rules.filter(({ alert }) => alert !== undefined);
  const reference = readConfig('../docs/reference/stockade.md');
  assert.ok(alerts.length > 10);
  for (const { alert, labels, annotations } of alerts) {
    assert.match(annotations.action, /^Run `[^`]+`/, alert);
    for (const [, command] of annotations.action.matchAll(/`stockade (\w+)/g))
      assert.ok(reference.includes(`| \`${command}`), `${alert}: ${command}`);
    assert.match(labels.severity, /^(page|ticket)$/, alert);
    assert.ok(annotations.summary.length > 0 && annotations.action.length > 0, alert);
  }
});

test('every series in a panel is of the chosen cluster', () => {
  for (const expression of expressions) {
    const selectors = expression.match(
      /job=~"\$job", namespace=~"\$namespace", stockade_cluster=~"\$cluster"/g,
    );
    assert.equal(selectors?.length, metricNames(expression).length, expression);
  }
});

test('the dashboard rows are in troubleshooting order', () => {
  assert.deepEqual(
    panels.filter(({ type }) => type === 'row').map(({ title }) => title),
    ['Health', 'Application', 'Security', 'Performance', 'Cluster and resources'],
  );
  const dashboardMetrics = new Set(expressions.flatMap(metricNames));
  // Every metric intended for operators appears on the dashboard.
  const omittedMetrics = Object.keys(families).filter((name) => !dashboardMetrics.has(name));
  assert.deepEqual(omittedMetrics.sort(), [
    'stockade_audit_failing',
    'stockade_audit_lines_total',
    'stockade_audit_lost_total',
    'stockade_backup_damaged_objects',
    'stockade_backup_drill_interval_seconds',
    'stockade_backup_drill_last_duration_seconds',
    'stockade_backup_drill_last_success_timestamp_seconds',
    'stockade_backup_drill_restored',
    'stockade_backup_last_bytes',
    'stockade_backup_last_duration_seconds',
    'stockade_backup_newest_timestamp_seconds',
    'stockade_backup_running',
    'stockade_backup_runs_total',
    'stockade_cdc_high_water_index',
    'stockade_cdc_requests_total',
    'stockade_change_streams',
    'stockade_log_entries',
    'stockade_log_last_sync_seconds',
    'stockade_logging_dropped_lines_total',
    'stockade_maintenance_last_duration_seconds',
    'stockade_maintenance_last_timestamp_seconds',
    'stockade_maintenance_skipped_total',
    'stockade_queue_failures_total',
    'stockade_raft_commit_index',
    'stockade_raft_leader_contact_seconds',
    'stockade_raft_term',
    'stockade_raft_voter',
  ]);
});

const promtool = '/usr/bin/promtool';

test('the alert rules pass their promtool tests', requires(promtool), () => {
  const result = spawnSync(
    promtool,
    ['test', 'rules', join(config, 'prometheus', 'alerts.test.yaml')],
    {
      encoding: 'utf8',
    },
  );
  assert.equal(result.status, 0, result.stdout + result.stderr);
});
