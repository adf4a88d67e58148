/**
 * One run of a parcel's commands in a round. As on a standalone node, the handlers run one after another on one view,
 * and their rows become states only at the end. A view cannot take back a single command. So if one fails or lacks a
 * row, the view is dropped, and each step runs on a view of its own.
 *
 * Invariant: the steps of a request that have run are a prefix of it, and each has run wholly or not at all.
 */

import { NULL_ARRAY } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import type { Client } from '../../dispatch/client.ts';
import { IN_PARTS } from '../../commands/errors-cluster.ts';
import { errorTextOf, type Ran, Run } from '../../dispatch/effects/run.ts';
import { WholeWanted } from '../../dispatch/scripts/script-wholes.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isRowChanged } from '../../keyspace/rows/row.ts';
import { markOfState, modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Obstacle, RoundRows } from '../../repl/lease/round-rows.ts';
import type { Guess } from '../../repl/transactions/row-guesses.ts';
import { MAX_ROWS } from '../../repl/transactions/transaction.ts';
import { forEachCommand, ranBytes } from '../codecs/run-codec.ts';
import {
  errorOf,
  type RanRows,
  type RowCommand,
  type RowHandler,
  type RowsOptions,
  type States,
} from '../row-handler.ts';
import type { ParcelAnswer, Request, Result, Step, Stop } from './parcel-codec.ts';
import { isScript } from '../cluster-plan.ts';

const NO_STATES: States = new Map();
/** An upper bound on what a key adds to an answer, besides its name. */
const OVERHEAD_BYTES = 16;

export interface RunLimits {
  readonly maxAnswerBytes: number;
  /** See `Parcel`. */
  readonly isCompact: boolean;
  /** Whether a request may still wait for a locked key, and for the disk. */
  readonly mayAwaitLock: boolean;
  readonly mayLoad: boolean;
}

export class ParcelRun implements ParcelAnswer {
  readonly version: Version;
  readonly versions = new Map<RowName, Version>();
  readonly results: Result[];
  /** The reads from disk that were started for the steps that could not run. They never reject. */
  readonly loads: Promise<void>[] = [];
  hasFailedLoad = false;
  private readonly handler: RowHandler;
  private readonly rows: RoundRows;
  private readonly limits: RunLimits;
  /** The rows that the current view has read, with their states, and why it has not got some other. */
  private used: { readonly row: RowName; readonly state: Uint8Array | undefined }[] = [];
  private obstacle: Obstacle | undefined = undefined;
  private answerBytes = 0;

  constructor(handler: RowHandler, rows: RoundRows, requests: readonly Request[], limits: RunLimits) {
    this.handler = handler;
    this.rows = rows;
    this.limits = limits;
    this.version = rows.version;
    this.results = requests.map(() => ({ steps: [], stop: 'again' }));
    if (!this.runTogether(requests))
      requests.forEach((request, i) => this.runApart(request, this.results[i] as Result));
    // Requests that outnumber their keys have shared some.
    if (this.versions.size > 0 && requests.length > this.versions.size) rows.contended++;
  }

  /** Whether it has nothing to tell the origin. */
  get isEmpty(): boolean {
    return this.results.every(({ steps, stop }) => steps.length === 0 && stop === 'again');
  }

  /** Returns false, with no effect, unless every command has run just as it would alone. */
  private runTogether(requests: readonly Request[]): boolean {
    const calls: RowCommand[] = [];
    const clients: Client[] = [];
    const ends: number[] = [];
    for (const { client, steps, watched } of requests) {
      if (watched !== undefined) return false;
      for (const step of steps) {
        for (const call of step) clients[calls.push(call) - 1] = client;
        ends.push(calls.length);
      }
    }
    if (ends.length === 1 || !this.handler.maySpanClients) return false;
    const endsAfter = (count: number): boolean => count < calls.length && this.rows.isFull && ends.includes(count);
    const made = this.runView(calls, clients[0] as Client, { guess: this.read, isOptional: true, clients, endsAfter });
    if (made === undefined || made.ran instanceof Run || !this.commit(made)) return false;
    let at = 0;
    for (const [i, { steps }] of requests.entries()) {
      const result = this.results[i] as Result;
      for (const { length } of steps) {
        if (at + length > made.ran.length) return true;
        result.steps.push(made.ran.slice(at, (at += length)));
      }
      result.stop = 'done';
    }
    return true;
  }

  private runApart(request: Request, result: Result): void {
    for (const step of request.steps) {
      const isFirst = this.answerBytes === 0;
      if (!isFirst && this.rows.isFull) return;
      const ran = this.runStep(request, step);
      if (ran === undefined) {
        result.stop = this.stopOf(request);
        if (this.obstacle === 'cold') this.loadAhead(request.steps.slice(result.steps.length));
        return;
      }
      result.steps.push(this.limits.isCompact ? ran : forEachCommand(ran, step.length));
    }
    result.stop = 'done';
  }

  private runStep({ client, watched }: Request, step: Step): Ran | undefined {
    this.obstacle = undefined;
    if (watched !== undefined) {
      const wallMs = this.handler.server.env.clock.wallMs();
      for (const [row, marks] of watched) {
        const now = this.read(row);
        if (now && marks.some((then) => isRowChanged(then, markOfState(now.value, wallMs)))) return new Run(NULL_ARRAY);
      }
      if (this.obstacle !== undefined) return undefined;
    }
    const isOptional = step.length === 1 && !isScript((step[0] as RowCommand).command);
    const made = this.runView(step, client, { guess: this.read, isOptional, clients: undefined, endsAfter: undefined });
    return made !== undefined && this.commit(made) ? made.ran : undefined;
  }

  private stopOf({ waitsForLocks }: Request): Stop {
    const { obstacle, limits } = this;
    const mayWait =
      obstacle === 'cold' ? limits.mayLoad : obstacle === 'locked' && waitsForLocks && limits.mayAwaitLock;
    return mayWait ? 'again' : 'declined';
  }

  /** Returns undefined if the commands lack something, or need a path that can move large values or ask other nodes. */
  private runView(calls: Step, client: Client, options: RowsOptions): RanRows | undefined {
    this.used = [];
    try {
      const made = this.handler.runRows(calls, client, NO_STATES, this.version, options);
      if ('writes' in made) return errorTextOf(made.ran) === IN_PARTS ? undefined : made;
      if ('load' in made) {
        this.obstacle ??= 'cold';
        this.loads.push(made.load());
      }
    } catch (thrown) {
      if (!(thrown instanceof WholeWanted) && !isStorageError(thrown) && errorOf(thrown) === undefined) throw thrown;
    }
    return undefined;
  }

  /** Adds the view's writes to the round. Returns false, with no effect, if the answer would become too long. */
  private commit({ ran, writes }: RanRows): boolean {
    const { used, versions, rows } = this;
    let bytes = this.answerBytes + OVERHEAD_BYTES * (1 + used.length) + ranBytes(ran);
    for (const { row } of used) bytes += row.length;
    if (bytes > this.limits.maxAnswerBytes || used.length > MAX_ROWS) return false;
    this.answerBytes = bytes;
    for (const [row, state] of writes) {
      if (rows.writes.has(row) && !versions.has(row)) rows.contended++;
      rows.write(row, state);
      versions.set(row, this.version);
    }
    for (const { row, state } of used) if (!versions.has(row)) versions.set(row, modifiedOf(state));
    return true;
  }

  private readonly read: Guess = (row) => {
    const found = this.rows.read(row);
    if (typeof found === 'object') {
      this.used.push({ row, state: found.value });
      return found;
    }
    if (found === 'cold') this.load(row);
    if (this.obstacle !== 'outside') this.obstacle = found;
    return undefined;
  };

  /** Otherwise each cold key of a pipeline would take a round of its own. */
  private loadAhead(steps: readonly Step[]): void {
    const { keyspace } = this.handler.server;
    for (const { command, args, database } of steps.flat()) {
      for (const i of keyIndexes(command, args)) {
        const key = args.at(i);
        const row = rowNameOf(keyspace.physicalDatabase(database), key, 0, key.length);
        if (this.rows.read(row) === 'cold') this.load(row);
      }
    }
  }

  /** The path that takes a declined step meets the same error of the disk, and reports it. */
  private load(row: RowName): void {
    this.loads.push(this.rows.deps.load(row).catch(() => void (this.hasFailedLoad = true)));
  }
}
