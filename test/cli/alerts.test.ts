/** The alerts for Prometheus, judged by its own promtool. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { needs } from '../support/programs.ts';

const RULES = fileURLToPath(new URL('../../../monitoring/alerts.yml', import.meta.url));

const GIB = 2 ** 30;

interface Case {
  readonly name: string;
  /** Name of a metric and its values, one a minute: `start+step x times`. */
  readonly series: Readonly<Record<string, string>>;
  readonly at: string;
  /** Of those in `WATCHED`. */
  readonly firing: readonly string[];
}

const WATCHED = [
  'KvorumDiskLow',
  'KvorumDiskFullSoon',
  'KvorumNeverBackedUp',
  'KvorumArchiveBehind',
  'KvorumArchiveGap',
  'KvorumArchiveLostFiles',
  'KvorumFollowerGone',
  'KvorumClockWrong',
];

function disk(free: string, dataBytes: number): Record<string, string> {
  return { kvorum_disk_free_bytes: free, kvorum_tables_bytes: `${dataBytes}x120`, kvorum_wal_bytes: '0x120' };
}

const CASES: readonly Case[] = [
  { name: 'much space that is falling fast', series: disk(`${40 * GIB}-${0.2 * GIB}x120`, GIB), at: '90m', firing: [] },
  {
    name: 'little space that is falling',
    series: disk(`${8 * GIB}-${0.04 * GIB}x120`, GIB),
    at: '90m',
    firing: ['KvorumDiskFullSoon'],
  },
  {
    name: 'a follower that has gone',
    series: { kvorum_followers_gone: '0x5 1x20' },
    at: '15m',
    firing: ['KvorumFollowerGone'],
  },
  {
    name: 'a slow clock',
    series: { kvorum_clock_offset_seconds: '0x5 -600x20' },
    at: '15m',
    firing: ['KvorumClockWrong'],
  },
  { name: 'a clock within the limit', series: { kvorum_clock_offset_seconds: '0.3x20' }, at: '15m', firing: [] },
  { name: 'less than 1 GiB', series: disk(`${GIB / 2}x120`, GIB), at: '90m', firing: ['KvorumDiskLow'] },
  {
    name: 'less than a quarter of the data',
    series: disk(`${20 * GIB}x120`, 100 * GIB),
    at: '90m',
    firing: ['KvorumDiskLow'],
  },
  {
    name: 'keys and no backup',
    series: { kvorum_last_backup_timestamp_seconds: '0x1500', redis_db_keys: '7x1500' },
    at: '25h',
    firing: ['KvorumNeverBackedUp'],
  },
  {
    name: 'no keys and no backup',
    series: { kvorum_last_backup_timestamp_seconds: '0x1500', redis_db_keys: '0x1500' },
    at: '25h',
    firing: [],
  },
  {
    name: 'an archiver that has stopped',
    series: { kvorum_archive_lag_seconds: '1+60x120' },
    at: '10m',
    firing: ['KvorumArchiveBehind'],
  },
  {
    name: 'an archive that has lost files',
    series: { kvorum_archive_lost_files: '0x80 3x40' },
    at: '90m',
    firing: ['KvorumArchiveLostFiles'],
  },
  {
    name: 'a new gap in the archive',
    series: { kvorum_archive_gaps: '0x80 1x40' },
    at: '90m',
    firing: ['KvorumArchiveGap'],
  },
  {
    name: 'a gap in an archive of less than an hour',
    series: { kvorum_archive_gaps: '0x10 1x40' },
    at: '20m',
    firing: ['KvorumArchiveGap'],
  },
  {
    name: 'a current archive with an old gap',
    series: { kvorum_archive_lag_seconds: '1x120', kvorum_archive_gaps: '0x10 1x110' },
    at: '90m',
    firing: [],
  },
];

/** As promtool wants it; JSON is YAML. What fires is asked of the series ALERTS, so texts may change. */
function promtoolTest({ name, series, at, firing }: Case): unknown {
  return {
    name,
    interval: '1m',
    input_series: Object.entries(series).map(([metric, values]) => ({
      series: `${metric}{job="kvorum",instance="a"}`,
      values,
    })),
    promql_expr_test: [
      {
        expr: `count by (alertname) (ALERTS{alertstate="firing",alertname=~"${WATCHED.join('|')}"})`,
        eval_time: at,
        exp_samples: firing.map((alert) => ({ labels: `{alertname="${alert}"}`, value: 1 })),
      },
    ],
  };
}

test('alerts on disks and backups fire when they should', needs('promtool'), async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-alerts-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'test.yml');
  writeFileSync(
    file,
    JSON.stringify({ rule_files: [RULES], evaluation_interval: '1m', tests: CASES.map(promtoolTest) }),
  );
  const run = promisify(execFile);
  await run('promtool', ['check', 'rules', RULES]);
  const failed = await run('promtool', ['test', 'rules', file]).then(
    () => '',
    (error: unknown) => (error as { stdout: string; stderr: string }).stdout + (error as { stderr: string }).stderr,
  );
  assert.equal(failed, '');
});
