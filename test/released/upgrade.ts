/**
 * A cluster of a release is restarted node by node with another version while clients count: no acknowledged increment
 * may be lost, and none may be counted twice. Half of the clients count two keys of different slots in one transaction.
 */

import { isSettled, startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const NODES = 3;
const CLIENTS = 8;
/** A node that has not all its rows by then never will. */
const CALM_TIMEOUT_MS = 60_000;
const RETRY_MS = 50;

export interface Outcome {
  /** Acknowledged increments. */
  readonly done: number;
  /** Increments that may have been made: -UNCERTAIN, or the connection was lost. */
  readonly unsure: number;
  /** Attempts that a node refused, and another one was asked. */
  readonly refused: number;
  /** The longest that one increment took, with its retries. */
  readonly slowestMs: number;
  /** Counters that are wrong. */
  readonly problems: readonly string[];
}

type Answer = 'done' | 'unsure' | 'refused';

async function sleep(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms));
}

/** Increments one key, or several in a transaction. */
async function increment(port: number, keys: readonly string[]): Promise<Answer> {
  const client = await RawClient.connect({ port }).catch(() => undefined);
  if (client === undefined) return 'refused';
  try {
    const increments = keys.map((key) => ['INCR', key]);
    const commands = keys.length === 1 ? increments : [['MULTI'], ...increments, ['EXEC']];
    for (const command of commands) {
      const reply = await client.call(...command);
      if (reply instanceof RespError) return reply.message.includes('UNCERTAIN') ? 'unsure' : 'refused';
    }
    return 'done';
  } catch {
    return 'unsure';
  } finally {
    await client.close();
  }
}

export class Counter {
  done = 0;
  unsure = 0;
  refused = 0;
  slowestMs = 0;
  readonly keys: readonly string[];
  private readonly ports: readonly number[];
  private readonly first: number;

  constructor(number: number, ports: readonly number[]) {
    this.keys = number % 2 === 0 ? [`count:${number}`] : [`count:${number}`, `twin:${number}`];
    this.ports = ports;
    this.first = number;
  }

  /** Counts until `isOver`. */
  async run(isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      const startMs = performance.now();
      let answer: Answer = 'refused';
      for (let attempt = 0; answer === 'refused' && !isOver(); attempt++) {
        answer = await increment(this.ports[(this.first + attempt) % this.ports.length] as number, this.keys);
        this[answer]++;
        if (answer === 'refused') await sleep(RETRY_MS);
      }
      this.slowestMs = Math.max(this.slowestMs, performance.now() - startMs);
    }
  }

  async problem(port: number): Promise<string | undefined> {
    const client = await RawClient.connect({ port });
    const values = [];
    for (const key of this.keys) values.push(Number(await client.call('GET', key)));
    await client.close();
    const [value = 0] = values;
    const isRight = value >= this.done && value <= this.done + this.unsure && values.every((each) => each === value);
    return isRight
      ? undefined
      : `${this.keys.join(', ')}: ${values.join(', ')} after ${this.done} increments and ${this.unsure} uncertain ones`;
  }
}

async function hasAllRows(port: number, size: number): Promise<boolean> {
  const client = await RawClient.connect({ port });
  const info = String(await client.call('INFO', 'everything'));
  await client.close();
  return info.includes('\r\nrows_to_copy:0\r\n') && (await isSettled({ port }, size));
}

export function calm(node: ServerProcess, size = NODES): Promise<void> {
  return until(
    () => `the node has all its rows:\n${node.output}`,
    () => hasAllRows(node.port, size),
    CALM_TIMEOUT_MS,
  );
}

/** `mains`: the main modules that run one after the other, each on all nodes before the next; the first founds the cluster. */
export async function upgrade(mains: readonly string[]): Promise<Outcome> {
  const [first, ...others] = mains;
  const cluster = await startCluster({ nodes: NODES, main: first });
  const ports = cluster.nodes.map(({ port }) => port);
  const counters = Array.from({ length: CLIENTS }, (_, i) => new Counter(i, ports));
  let isOver = false;
  try {
    for (const node of cluster.nodes) await calm(node);
    const counting = Promise.all(counters.map((counter) => counter.run(() => isOver)));
    try {
      for (const main of others) {
        for (let i = 0; i < NODES; i++) await calm(await cluster.restart(i, { main }));
      }
    } finally {
      isOver = true;
      await counting;
    }
    const problems = await Promise.all(counters.map((counter) => counter.problem(ports[1] as number)));
    const sum = (name: 'done' | 'unsure' | 'refused'): number => counters.reduce((all, one) => all + one[name], 0);
    return {
      done: sum('done'),
      unsure: sum('unsure'),
      refused: sum('refused'),
      slowestMs: Math.round(Math.max(...counters.map(({ slowestMs }) => slowestMs))),
      problems: problems.filter((problem) => problem !== undefined),
    };
  } finally {
    await cluster.stop();
  }
}
