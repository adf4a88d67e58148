/**
 * What the clients of two healthy nodes notice while something happens to another node, or in the background. Requests
 * are sent at a fixed rate, and latency counts from the time at which a request was due.
 */

import { writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { commandLine, listOf, refuse } from '../support/command-line.ts';
import { describeMissing } from '../support/programs.ts';
import { until } from '../support/until.ts';
import { badDayChart } from './bad-day/chart.ts';
import { startEtcdSubject } from './bad-day/etcd.ts';
import { startKvorumSubject } from './bad-day/kvorum.ts';
import { startSentinelSubject } from './bad-day/sentinel.ts';
import { type EventName, EVENTS, type Subject } from './bad-day/subject.ts';
import { errorText } from './fixed-rate-load.ts';
import { fixed, machine, markdownTable, quantile } from './statistics.ts';

const HELP = `npm run bench -- bad-day [options]
  --load LIST      plain: 80 % GET and 20 % SET of 1 kB; jobs: a third are INCR, MULTI or a script instead (default both)
  --only LIST      of ${EVENTS.join()} (default all)
  --systems LIST   of kvorum,sentinel,etcd (default all); the last two get only pause and kill, and etcd only the plain load
  --nodes N        of Kvorum (default 3)
  --victim N       the node that fails (default 0)
  --other MAIN     also measures this build of Kvorum, for example a release
  --rate N         requests a second (default 600)
  --keys N         (default 50000)
  --warm-up N      seconds (default 15)
  --longest N      the longest wait in ms that counts as unnoticed (default 250)
  --svg FILE       draws Kvorum's latency under the last load
Exits with 1 if Kvorum's clients notice an event: by an error, a longer wait, or a p99 above 10 ms and three times the quiet one.
`;

const QUIET_MS = 6_000;
/** An event's row includes this time after it. The rest before the next event is not measured. */
const AFTERMATH_MS = 2_000;
const REST_MS = 3_000;

/** The requests that were due during one event. */
class Row {
  readonly name: string;
  readonly waitsBySecond: number[][] = [];
  readonly errors = new Map<string, number>();
  seconds = 0;
  longestTick = '';
  unanswered = 0;
  private firstDueMs: number | undefined = undefined;

  constructor(name: string) {
    this.name = name;
  }

  async add(request: Promise<unknown>, dueMs: number): Promise<void> {
    this.unanswered++;
    this.firstDueMs ??= dueMs;
    const waits = (this.waitsBySecond[Math.floor((dueMs - this.firstDueMs) / 1000)] ??= []);
    await request.catch((error: unknown) => {
      const [word = ''] = (error as Error).message.split(' ');
      this.errors.set(word, (this.errors.get(word) ?? 0) + 1);
    });
    waits.push(performance.now() - dueMs);
    this.unanswered--;
  }

  cells(): string[] {
    const figures = [this.seconds, this.msAt(0.5), this.msAt(0.99), this.msAt(1)];
    return [this.name, ...figures.map((figure) => fixed(figure, 1)), this.longestTick, errorText(this.errors)];
  }

  msAt(share: number): number {
    return quantile(Float64Array.from(this.waitsBySecond.flat()).sort(), share);
  }
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      args: words,
      options: {
        load: { type: 'string' },
        only: { type: 'string' },
        systems: { type: 'string' },
        svg: { type: 'string' },
        other: { type: 'string' },
        nodes: { type: 'string', default: '3' },
        victim: { type: 'string', default: '0' },
        rate: { type: 'string', default: '600' },
        keys: { type: 'string', default: '50000' },
        'warm-up': { type: 'string', default: '15' },
        longest: { type: 'string', default: '250' },
      },
    },
    ['nodes', 'victim', 'rate', 'keys', 'warm-up', 'longest'],
  );
  const shape = { nodes: Number(values.nodes), victim: Number(values.victim) };
  if (shape.nodes < 3 || shape.victim < 0 || shape.victim >= shape.nodes)
    refuse('the victim must be one of at least three nodes');
  const events = withPrerequisites(listOf(values.only, EVENTS));
  const pace = { perSecond: Number(values.rate), warmUpMs: 1000 * Number(values['warm-up']) };
  const other: typeof startKvorumSubject = (load) => startKvorumSubject(load, { ...shape, main: values.other });
  const starters = { kvorum: startKvorumSubject, other, sentinel: startSentinelSubject, etcd: startEtcdSubject };
  const programs = { kvorum: [], other: [], sentinel: ['redis-server'], etcd: ['etcd'] } as const;
  const hitsLeader = events.includes('pause') || events.includes('kill');
  console.log(`${await machine()}; ${pace.perSecond} requests a second`);
  for (const name of listOf(values.load, ['plain', 'jobs'])) {
    const systems = listOf(values.systems, ['kvorum', 'sentinel', 'etcd']);
    for (const system of values.other === undefined ? systems : [...systems, 'other' as const]) {
      if (((system === 'sentinel' || system === 'etcd') && !hitsLeader) || (system === 'etcd' && name === 'jobs'))
        continue;
      const missing = describeMissing(programs[system]);
      console.log(`\n${system}, ${name} load${missing === undefined ? '' : `: needs ${missing}`}\n`);
      if (missing !== undefined) continue;
      const subject = await starters[system]({ name, keys: Number(values.keys) }, shape);
      try {
        const rows = await measure(subject, events, pace);
        const isNoticed = report(rows, await subject.audit?.(), Number(values.longest));
        if (isNoticed && system === 'kvorum') process.exitCode = 1;
        const title = `Latency in each second, with ${shape.nodes} nodes and ${pace.perSecond} requests a second`;
        if (system === 'kvorum' && values.svg !== undefined) writeFileSync(values.svg, badDayChart(title, rows));
      } finally {
        await subject.stop();
      }
    }
  }
}

function withPrerequisites(names: readonly EventName[]): EventName[] {
  const chosen = new Set(names);
  if (chosen.has('kill') || chosen.has('return')) chosen.add('kill').add('return');
  if (chosen.has('remove')) chosen.add('join');
  return EVENTS.filter((name) => chosen.has(name));
}

/** Returns the quiet row, and then one for each event. */
async function measure(
  subject: Subject,
  names: readonly EventName[],
  pace: { perSecond: number; warmUpMs: number },
): Promise<Row[]> {
  const unmeasured = new Row('');
  const rows: Row[] = [];
  let current = unmeasured;
  let dueMs = performance.now();
  let sent = 0;
  const timer = setInterval(() => {
    for (const nowMs = performance.now(); dueMs <= nowMs; dueMs += 1000 / pace.perSecond)
      void current.add(subject.request(sent++ % 2 === 0 ? 0 : 1), dueMs);
  }, 1);
  const events = { ...subject.events, quiet: () => sleep(QUIET_MS) };
  try {
    await sleep(pace.warmUpMs);
    for (const name of ['quiet', ...names] as const) {
      const event = events[name];
      if (event === undefined) continue;
      await subject.prepare?.();
      if (name !== 'quiet') await subject.preparations?.[name]?.();
      await sleep(REST_MS);
      await subject.longestTick?.();
      const row = (current = new Row(name));
      const startMs = performance.now();
      await event();
      await sleep(AFTERMATH_MS);
      row.seconds = (performance.now() - startMs) / 1000;
      current = unmeasured;
      rows.push(row);
      row.longestTick = (await subject.longestTick?.()) ?? '';
      await until(`the requests during ${name} are answered`, () => row.unanswered === 0);
      console.error(`… ${row.cells().join('  ')}`);
    }
  } finally {
    clearInterval(timer);
  }
  await until('all requests are answered', () => unmeasured.unanswered === 0);
  return rows;
}

/** Prints the rows, and returns whether clients have noticed anything. */
function report(rows: readonly Row[], wrongData: string | undefined, longestMs: number): boolean {
  const cells = rows.map((row) => row.cells());
  console.log(
    markdownTable(['event', 'seconds', 'p50 ms', 'p99 ms', 'longest ms', 'longest tick ms', 'errors'], cells),
  );
  const limitMs = Math.max(10, 3 * (rows[0] as Row).msAt(0.99));
  const noticed = rows
    .filter((row) => row.errors.size > 0 || row.msAt(0.99) > limitMs || row.msAt(1) > longestMs)
    .map(({ name }) => name)
    .concat(wrongData ?? []);
  console.log(`\nclients noticed: ${noticed.join(', ') || 'nothing'}`);
  return noticed.length > 0;
}
