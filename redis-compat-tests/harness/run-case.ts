/**
 * Runs cases in lock-step against an oracle (a real redis-server) and a subject (Kvorum), and tells where the replies
 * differ. Each case starts on an empty server with fresh connections.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { infoCounter } from '../../test/support/counters.ts';
import type { Case, Step } from './case-file.ts';
import { alike, aspect, asWritten } from './compare.ts';
import { TestConnection } from './connection.ts';
import { comesTrue, Side } from './side.ts';
import { leafBytes, show, type Tree } from './tree.ts';

export interface Outcome {
  readonly step: Step;
  /** Command name in upper case, with the subcommand for containers: the row of the table it counts for. */
  readonly command: string;
  readonly verdict: 'alike' | 'differs' | 'differs-by-design' | 'not-served' | 'not-compared';
  readonly oracle: string;
  readonly subject: string;
}

/** Commands whose second word names the row. */
const CONTAINERS: ReadonlySet<string> = new Set([
  'ACL',
  'CLIENT',
  'CLUSTER',
  'COMMAND',
  'CONFIG',
  'DEBUG',
  'FUNCTION',
  'LATENCY',
  'MEMORY',
  'OBJECT',
  'PUBSUB',
  'SCRIPT',
  'SLOWLOG',
  'XGROUP',
  'XINFO',
]);

export function commandOf(words: readonly Uint8Array[]): string {
  const name = Buffer.from(words[0] ?? new Uint8Array(0))
    .toString()
    .toUpperCase();
  const second = words[1];
  if (!CONTAINERS.has(name) || second === undefined) return name;
  return `${name} ${Buffer.from(second).toString().toUpperCase()}`;
}

/** Puts the clock and kept replies in the place of `$…` words. */
function fillIn(words: readonly Buffer[], own: Side, other: Side | undefined, nowMs: number): Buffer[] {
  return words.map((word) => {
    const text = word.toString();
    if (!text.startsWith('$')) return word;
    const clock = /^\$(now|nowms)([+-]\d+)?$/.exec(text);
    if (clock !== null) {
      const base = clock[1] === 'now' ? Math.floor(nowMs / 1000) : nowMs;
      return Buffer.from(String(base + Number(clock[2] ?? 0)));
    }
    const name = /^\$(other\.)?([a-z]+)(?:\.(\d+))?$/.exec(text);
    if (name === null) return word;
    let tree = (name[1] === undefined ? own : (other ?? own)).kept.get(name[2] as string);
    if (tree !== undefined && name[3] !== undefined && 'items' in tree) tree = tree.items[Number(name[3])];
    return tree === undefined ? word : leafBytes(tree);
  });
}

async function runStep(step: Step, side: Side, other: Side | undefined, nowMs: number): Promise<Tree> {
  const words = fillIn(step.words, side, other, nowMs);
  switch (step.kind) {
    case 'command':
      return side.send(step.connection, words);
    case 'times':
      return side.times(step.connection, step.count, words);
    case 'scan':
      return side.scan(step.connection, words);
    case 'raw':
      return side.raw(step);
    case 'later':
      await side.later(step.connection, words);
      return { kind: 'null' };
    case 'await':
      return side.awaited(step.connection);
    case 'none':
      return side.none(step.connection);
    case 'next':
      return (await side.connection(step.connection)).next();
    case 'push':
      return side.takePushes(step);
    case 'until':
      return side.until(step.connection, words);
    case 'sleep':
      await sleep(step.count);
      return { kind: 'null' };
    default:
      throw new Error(`no such step: ${String(step.kind satisfies never)}`);
  }
}

export interface Ports {
  /** A real redis-server, and one in cluster mode. */
  readonly oracle: number;
  readonly cluster: number;
  /** Kvorum: one node, or the nodes of a cluster. */
  readonly subjects: readonly number[];
  /** The cluster runs with `emulate-standalone`, so it gets no help from `%together` and `%everywhere`. */
  readonly isOneServer?: boolean;
}

/** Brings both servers back to what a case may expect: empty, no password, nothing paused. */
export class Reset {
  private readonly ports: readonly number[];
  private readonly subject: number;
  private readonly admins = new Map<number, TestConnection>();

  constructor(ports: Ports) {
    this.ports = [ports.oracle, ports.cluster, ...ports.subjects];
    this.subject = ports.subjects[0] as number;
  }

  async run(_next: Case): Promise<void> {
    const words = [
      ['CLIENT', 'UNPAUSE'],
      ['CONFIG', 'SET', 'requirepass', ''],
    ];
    for (const port of this.ports) {
      for (const command of words) await this.send(port, command);
      await this.empty(port);
    }
  }

  protected async empty(port: number): Promise<void> {
    const reply = await this.send(port, ['FLUSHALL']);
    if (show(reply) !== '+OK') throw new Error(`FLUSHALL answered ${show(reply)}`);
  }

  async blockedClients(port: number): Promise<number> {
    return infoCounter(leafBytes(await this.send(port, ['INFO', 'clients'])).toString(), 'blocked_clients');
  }

  /** Those of the commands that the subject does not know. */
  async missing(commands: readonly string[]): Promise<string[]> {
    const missing: string[] = [];
    for (const command of commands) {
      const reply = await this.send(this.subject, [command]);
      if (reply.kind === 'error' && reply.text.startsWith('ERR unknown command')) missing.push(command);
    }
    return missing;
  }

  close(): void {
    for (const admin of this.admins.values()) admin.close();
  }

  /** Cases may kill every connection, so these are opened again when they are gone. */
  protected async send(port: number, words: readonly (string | Buffer)[]): Promise<Tree> {
    let admin = this.admins.get(port);
    if (admin === undefined || admin.closed) {
      admin = await TestConnection.open(port);
      this.admins.set(port, admin);
    }
    const reply = await admin.send(...words);
    return reply.kind === 'closed' ? this.send(port, words) : reply;
  }
}

function verdictOf(step: Step, written: boolean, oracle: Tree | undefined, subject: Tree): Outcome['verdict'] {
  if (step.kind === 'sleep' || step.kind === 'later') return 'not-compared';
  if (step.kind === 'until')
    return subject.kind === 'timeout' || oracle?.kind === 'timeout' ? 'differs' : 'not-compared';
  if (written) {
    const expected = step.expected ?? (step.comparison.how === 'ignore' ? undefined : 'any');
    if (expected === undefined) return 'not-compared';
    return asWritten(subject, expected) ? 'alike' : 'differs';
  }
  if (step.comparison.how === 'ignore' || oracle === undefined) return 'not-compared';
  if (oracle.kind === 'timeout' && step.kind !== 'none') return 'differs';
  const same = alike(oracle, subject, step.comparison);
  if (step.comparison.how === 'differs') return same ? 'differs' : 'differs-by-design';
  return same ? 'alike' : 'differs';
}

function forgiven(step: Step, { subjects, isOneServer }: Ports, verdict: Outcome['verdict']): Outcome['verdict'] {
  const mayDiffer = step.apart !== undefined || (step.isOfNode && isOneServer !== true);
  return subjects.length > 1 && mayDiffer && verdict === 'differs' ? 'differs-by-design' : verdict;
}

function isCompared(step: Step): boolean {
  return !['sleep', 'later', 'until'].includes(step.kind) && step.comparison.how !== 'ignore';
}

/** Of a step of a case that is about what is not served in a cluster, and not run there. */
function notServed(step: Step): Outcome {
  return { step, command: commandOf(step.words), verdict: 'not-served', oracle: 'not run', subject: 'not run' };
}

/** Runs one case in one protocol. Returns an outcome for each step. */
export async function runCase(entry: Case, protocol: 2 | 3, ports: Ports, reset: Reset): Promise<Outcome[]> {
  await reset.run(entry);
  const written = entry.from !== undefined;
  const nowMs = Date.now();
  const isCluster = ports.subjects.length > 1;
  const { isOneServer = false } = ports;
  const subjects = entry.together && !isOneServer ? ports.subjects.slice(0, 1) : ports.subjects;
  if (isCluster && entry.apart !== undefined) return entry.steps.filter(isCompared).map(notServed);
  const subject = new Side(subjects, protocol, reset, entry.everywhere && !isOneServer);
  const oracle = written
    ? undefined
    : new Side([entry.oracle === 'cluster' ? ports.cluster : ports.oracle], protocol, reset);
  const outcomes: Outcome[] = [];
  try {
    for (const step of entry.steps) {
      // What several nodes push has no order.
      const isMixed = isCluster && entry.everywhere && step.kind === 'push';
      const compared: Step = isMixed ? { ...step, comparison: { how: 'unordered' } } : step;
      const verdictOn = (replies: [oracle: Tree | undefined, subject: Tree]): Outcome['verdict'] =>
        forgiven(step, ports, verdictOf(compared, written, ...replies));
      // A push may still be on its way from another node, or wait for the expiry of a key.
      if (step.kind === 'push')
        await comesTrue(() => verdictOn([oracle?.pushesOf(step), subject.pushesOf(step)]) !== 'differs');
      const [oracleReply, subjectReply] = await Promise.all([
        oracle === undefined ? undefined : runStep(step, oracle, subject, nowMs),
        runStep(step, subject, oracle, nowMs),
      ]);
      if (step.keepAs !== undefined) {
        subject.kept.set(step.keepAs, subjectReply);
        if (oracleReply !== undefined) oracle?.kept.set(step.keepAs, oracleReply);
      }
      outcomes.push({
        step,
        command: commandOf(step.words),
        verdict: verdictOn([oracleReply, subjectReply]),
        oracle: oracleReply === undefined ? (step.expected ?? 'any') : aspect(oracleReply, compared.comparison),
        subject: oracleReply === undefined ? show(subjectReply) : aspect(subjectReply, compared.comparison),
      });
    }
  } finally {
    subject.close();
    oracle?.close();
  }
  return outcomes;
}

/** A difference for people: where, what was sent, both replies. */
export function describe(outcome: Outcome, file: string): string {
  const shorten = (text: string): string => (text.length > 400 ? `${text.slice(0, 400)}… (${text.length})` : text);
  return [
    `${file}:${outcome.step.line}: ${outcome.step.source}`,
    `    redis:  ${shorten(outcome.oracle)}`,
    `    kvorum: ${shorten(outcome.subject)}`,
  ].join('\n');
}
