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
const TURNS = 5;

/** A lease ends while the other shapes have their turns. */
const LEAD_IN_SECONDS = 1;

const HELP = `npm run bench -- cores [options]
  --shapes A,B   3 is three machines, and 3x2 the same with two shards each; a final i adds io-threads 3, and a final c
                 uses Redis Cluster clients (default ${SHAPES})
  --only A,B     among ${Object.keys(STEPS).join(', ')} (default ${DEFAULT_STEPS})
  --clients N    busy connections for each member (default 64)
  --warm N       seconds of each pattern before it is measured, and half as many for one process (default 12)
  --secs N       seconds of each of its ${TURNS} turns (default 1)
  --busy N       so many further processes do nothing but use a core (default 0)

It exits with 1 if a client gets an error.`;

interface Figure {
  /** The steps a second at which the busiest main thread would be full. */
  readonly limit: number;
  /** The processor time of all threads for one step. */
  readonly cpuUs: number;
}

interface Loaded {
  readonly shape: RunningShape;
  readonly clients: readonly Send[];
}

async function play({ shape, clients }: Loaded, step: Step, seconds: number): Promise<Figure> {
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

/** The clients report the text of each error. */
async function connect(shape: RunningShape, perMember: number, report: (error: string) => void): Promise<Loaded> {
  const clients: Send[] = [];
  while (clients.length < perMember * shape.members) {
    const send = await shape.connect(clients.length);
    clients.push(async (key, requests) => {
      const replies = await send(key, requests);
      for (const reply of replies) if (reply instanceof RespError) report(reply.message);
      return replies;
    });
  }
  return { shape, clients };
}

/** Returns a cell for each shape. The shapes take turns, because the speed of a virtual machine changes within minutes. */
async function measure(all: readonly Loaded[], step: Step, warm: number, secs: number): Promise<string[]> {
  for (const loaded of all) await play(loaded, step, loaded.shape.members === 1 ? warm / 2 : warm);
  const turns = all.map((): Figure[] => []);
  for (let turn = 0; turn < TURNS; turn++) {
    for (const [i, loaded] of all.entries()) {
      await play(loaded, step, LEAD_IN_SECONDS);
      turns[i]?.push(await play(loaded, step, secs));
    }
  }
  return turns.map((figures) => {
    const middle = (name: keyof Figure): string => whole(median(figures.map((figure) => figure[name])));
    return `${middle('limit')} / ${middle('cpuUs')}`;
  });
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
  console.log(`${await machine()}\n`);
  const busy = Array.from({ length: Number(values.busy) }, startBusyProcess);
  const errors: string[] = [];
  const lines = shapes.map((shape) => [shape]);
  const running = shapes.map((name) => new RunningShape(name));
  try {
    const all: Loaded[] = [];
    for (const [i, shape] of running.entries()) {
      await shape.start();
      all.push(await connect(shape, Number(values.clients), (error) => errors.push(`${shapes[i]}: ${error}`)));
    }
    for (const [i, step] of steps.entries()) {
      console.error(`playing ${names[i]}`);
      const cells = await measure(all, step, Number(values.warm), Number(values.secs));
      for (const [row, cell] of cells.entries()) lines[row]?.push(cell);
    }
  } finally {
    for (const child of busy) child.kill();
    for (const shape of running) await shape.stop();
  }
  console.log(markdownTable(['steps a second / CPU µs', ...names], lines));
  for (const error of new Set(errors)) console.log(`${errors.filter((each) => each === error).length} × ${error}`);
  if (errors.length > 0) process.exitCode = 1;
}
