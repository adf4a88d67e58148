/**
 * Estimates what more cores or machines would serve, on a machine that has few. With a core for each thread, the busiest
 * main thread would limit the rate. With `--busy` it shows instead that a starved cluster gets slower, and gives no errors.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { commandLine, refuse } from '../support/command-line.ts';
import { RespError } from '../support/resp-decoder.ts';
import { RunningShape, type Send, SHAPE } from './cores/shape.ts';
import { multi, text } from './patterns/pattern.ts';
import { machine, markdownTable, median, whole } from './statistics.ts';

type Step = (send: Send, me: number) => Promise<unknown>;

const any = (limit: number): number => Math.floor(Math.random() * limit);

const STEPS: Readonly<Record<string, Step>> = {
  'get-set'(send) {
    const key = `page:${any(20_000)}`;
    return send(key, [any(5) > 0 ? ['GET', key] : ['SET', key, text(200)]]);
  },
  'two-tagged'(send) {
    const tag = `{${any(50_000)}}`;
    return send(tag, multi(['HSET', `${tag}:order`, 'state', text(50)], ['SET', `${tag}:last`, 1]));
  },
  'two-keys'(send) {
    const key = `order:${any(50_000)}`;
    return send(key, multi(['HSET', key, 'state', text(50)], ['SET', `last-order:${any(50_000)}`, 1]));
  },
  async queues(send, me) {
    const tag = `{q${me % 16}}`;
    await send(tag, [['LPUSH', `${tag}:waiting`, text(300)]]);
    const [job] = await send(tag, [['BLMOVE', `${tag}:waiting`, `${tag}:working:${me}`, 'RIGHT', 'LEFT', 5]]);
    if (typeof job === 'string') await send(tag, [['LREM', `${tag}:working:${me}`, 1, job]]);
  },
};

const SHAPES = '1,1i,1x4,1x4c,3,6c';
const DEFAULT_STEPS = 'get-set,two-tagged,queues';
const TURNS = 3;

const HELP = `npm run bench -- cores [options]
  --shapes A,B   3 is three machines, and 3x2 the same with two shards each; a final i adds io-threads 3, and a final c
                 uses Redis Cluster clients (default ${SHAPES})
  --only A,B     among ${Object.keys(STEPS).join(', ')} (default ${DEFAULT_STEPS})
  --clients N    busy connections for each member (default 64)
  --warm N       seconds of each pattern before it is measured (default 12)
  --secs N       seconds of each of its ${TURNS} turns (default 1)
  --busy N       so many further processes do nothing but use a core (default 0)

It exits with 1 if a client gets an error.`;

interface Figure {
  /** The steps a second at which the busiest main thread would be full. */
  readonly limit: number;
  /** The processor time of all threads for one step. */
  readonly cpuUs: number;
}

async function play(shape: RunningShape, clients: readonly Send[], step: Step, seconds: number): Promise<Figure> {
  const untilMs = performance.now() + 1_000 * seconds;
  const before = shape.usedUs();
  let steps = 0;
  const stepping = async (send: Send, me: number): Promise<void> => {
    for (; performance.now() < untilMs; steps++) await step(send, me);
  };
  await Promise.all(clients.map(stepping));
  const after = shape.usedUs();
  const busiestUs = Math.max(...after.mainThreads.map((us, i) => us - (before.mainThreads[i] ?? 0)));
  return { limit: (1e6 * steps) / busiestUs, cpuUs: (after.all - before.all) / steps };
}

/** Returns a cell for each step, and adds the text of each error to `errors`. */
async function measure(
  name: string,
  steps: readonly Step[],
  load: { readonly clients: number; readonly warm: number; readonly secs: number },
  errors: string[],
): Promise<string[]> {
  const shape = new RunningShape(name);
  try {
    await shape.start();
    const clients: Send[] = [];
    while (clients.length < load.clients * shape.members) {
      const send = await shape.connect(clients.length);
      clients.push(async (key, requests) => {
        const replies = await send(key, requests);
        for (const reply of replies) if (reply instanceof RespError) errors.push(`${name}: ${reply.message}`);
        return replies;
      });
    }
    const cells: string[] = [];
    for (const step of steps) {
      await play(shape, clients, step, load.warm);
      const turns: Figure[] = [];
      while (turns.length < TURNS) turns.push(await play(shape, clients, step, load.secs));
      const middle = (figure: keyof Figure): string => whole(median(turns.map((turn) => turn[figure])));
      cells.push(`${middle('limit')} / ${middle('cpuUs')}`);
    }
    return cells;
  } finally {
    await shape.stop();
  }
}

/** The process ends with this one, which holds its standard input. */
function startBusyProcess(): ChildProcess {
  const spin = "process.stdin.on('end', process.exit).resume(); (function spin() { setImmediate(spin) })()";
  return spawn(process.execPath, ['-e', spin], { stdio: ['pipe', 'ignore', 'ignore'] });
}

export async function run(args: readonly string[]): Promise<void> {
  const options = {
    shapes: { type: 'string', default: SHAPES },
    only: { type: 'string', default: DEFAULT_STEPS },
    clients: { type: 'string', default: '64' },
    warm: { type: 'string', default: '12' },
    secs: { type: 'string', default: '1' },
    busy: { type: 'string', default: '0' },
  } as const;
  const { values } = commandLine(HELP, { args, options }, ['clients', 'warm', 'secs', 'busy']);
  const [shapes, names] = [values.shapes.split(','), values.only.split(',')];
  for (const shape of shapes) if (!SHAPE.test(shape)) refuse(`there is no shape ${shape}`);
  const steps = names.map((name) => STEPS[name] ?? refuse(`there is no pattern ${name}`));
  const load = { clients: Number(values.clients), warm: Number(values.warm), secs: Number(values.secs) };
  console.log(`${await machine()}\n`);
  const busy = Array.from({ length: Number(values.busy) }, startBusyProcess);
  const errors: string[] = [];
  const lines: string[][] = [];
  try {
    for (const shape of shapes) {
      console.error(`playing on ${shape}`);
      lines.push([shape, ...(await measure(shape, steps, load, errors))]);
    }
  } finally {
    for (const child of busy) child.kill();
  }
  console.log(markdownTable(['steps a second / CPU µs', ...names], lines));
  for (const error of new Set(errors)) console.log(`${errors.filter((each) => each === error).length} × ${error}`);
  if (errors.length > 0) process.exitCode = 1;
}
