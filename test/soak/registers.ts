/**
 * Clients whose histories must be linearizable. The search for an order needs short histories, so they turn to new keys
 * every few seconds. The old keys are read once more a minute later, when faults and moves have had their chance.
 */

import assert from 'node:assert/strict';
import { type Request, times } from '../bench/patterns/pattern.ts';
import { History } from '../sim/cluster/history.ts';
import { INCREMENT, type Operation } from '../sim/cluster/operation.ts';
import type { Application } from './application.ts';
import { type Client, insist, unavailable } from './client.ts';

const CLIENTS = 4;
const WEIGHT = 20;
const KEYS = 4;
const GENERATION_MS = 5_000;
const KEPT_GENERATIONS = 12;

interface Generation {
  readonly keys: readonly string[];
  readonly history: History;
  lastValue: number;
}

function requestOf(key: string, operation: Operation): Request {
  if (operation.kind === 'set') return ['SET', key, operation.value];
  if (operation.kind === 'incr') return ['INCRBY', key, INCREMENT];
  return [operation.kind === 'del' ? 'GETDEL' : 'GET', key];
}

async function operate(client: Client, history: History, key: string, operation: Operation): Promise<void> {
  const end = history.begin(key, operation, performance.now());
  try {
    const reply = await client.call(...requestOf(key, operation));
    end({ kind: 'done', reply: operation.kind === 'set' ? 1 : Number(reply) }, performance.now());
  } catch (error) {
    end({ kind: unavailable(error).isUncertain ? 'uncertain' : 'failed' }, performance.now());
    throw error;
  }
}

export class Registers {
  private readonly application: Application;
  private readonly generations: Generation[] = [];
  private made = 0;

  constructor(application: Application) {
    this.application = application;
    this.addGeneration();
    for (let i = 0; i < CLIENTS; i++) application.repeat(WEIGHT, (client) => this.step(client));
    application.every(GENERATION_MS, (client) => this.check(client, KEPT_GENERATIONS));
  }

  /** Begins a generation, and judges and deletes all but the `kept` newest. */
  async check(client: Client, kept = 1): Promise<void> {
    const { timeline } = this.application.site;
    this.addGeneration();
    for (const { keys, history } of this.generations.splice(0, this.generations.length - kept)) {
      for (const key of keys) {
        await insist(() => operate(client, history, key, { kind: 'get' }));
        const { violations, undecided } = history.judge(key);
        if (violations.length > 0) timeline.append('history', JSON.stringify(history.of(key)));
        assert.ok(violations.length === 0, `the history of ${key} is ${violations.join(' and ')}`);
        timeline.count(undecided ? 'histories that were too long to judge' : 'checks: linearizable histories');
      }
      await insist(() => client.call('DEL', ...keys));
    }
  }

  private addGeneration(): void {
    this.generations.push({ keys: times(KEYS, () => `register:${this.made++}`), history: new History(), lastValue: 0 });
  }

  private step(client: Client): Promise<void> {
    const { random } = this.application;
    const generation = this.generations.at(-1) as Generation;
    const kind = random.pick(['get', 'get', 'get', 'set', 'set', 'incr', 'incr', 'del'] as const);
    const operation = kind === 'set' ? { kind, value: ++generation.lastValue } : { kind };
    return operate(client, generation.history, random.pick(generation.keys), operation);
  }
}
