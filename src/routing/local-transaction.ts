/** Runs the commands of a transaction at this node, by two-phase commit, for one of its own clients or for another node. */

import { forEachInSlices } from '../util/in-slices.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { Guess } from '../repl/transactions/row-guesses.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { States } from '../repl/transactions/row-locking.ts';
import type { Writes } from '../repl/transactions/row-op.ts';
import type { Lacking, TransactionOutcome, TransactionRun } from '../repl/transactions/transaction-run.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import type { Client } from '../dispatch/client.ts';
import { hasAnnouncements } from '../dispatch/effects/publisher.ts';
import { type Ran, runsOf } from '../dispatch/effects/run.ts';
import type { RoamingScripts } from '../dispatch/scripts/roaming-scripts.ts';
import { forEachCommand } from './codecs/run-codec.ts';
import type { RunDeps } from './client-command.ts';
import { fitsInAnswer, type MarkedRows, type TransactionReply } from './codecs/transaction-codec.ts';
import type { RowCommand } from './row-handler.ts';
import type { ServedTransaction } from './served-transaction.ts';
import { WriteInParts } from './write-in-parts.ts';
import type { GivenCells } from '../keyspace/rows/row-source.ts';
import { KeyParts } from './key-parts.ts';
import { likelyKeys } from '../dispatch/scripts/script-wholes.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import { MAX_ROWS } from '../repl/transactions/transaction.ts';
import { READ_AHEAD } from '../commands/script-query.ts';
import { isScript } from './cluster-plan.ts';

/** The result of running the transaction's commands once. */
interface Produced {
  readonly ran: Ran;
  readonly changed: Writes;
}

const NOTHING: Produced = { ran: [], changed: new Map() };

/** After so many runs that have each needed further keys, those in the answers to a script's queries are locked ahead. */
const MAX_DISCOVERIES = 3;
const MIN_LIKELY_ROWS = 256;

export interface LocalTransactionOptions {
  readonly deps: RunDeps;
  readonly roaming: RoamingScripts;
  readonly client: Client;
  readonly calls: readonly RowCommand[];
  readonly deadlineMs: number;
  /**
   * Set if another node has forwarded the transaction. The transaction then writes nothing if its reply is too long to
   * send back.
   */
  readonly told: ServedTransaction | undefined;
  readonly lacked: TransactionRun['lacked'];
  readonly isLeased: TransactionRun['isLeased'];
  /** Whether the transaction may fetch and upload values that are too large for one message (large-values.ts). */
  readonly isInParts: boolean;
  /** See `Request` in transaction-runner.ts. */
  readonly isOptional: boolean;
}

export class LocalTransaction {
  last = NOTHING;
  deadlineMs: number;
  private readonly options: LocalTransactionOptions;
  private readonly versions = new Map<RowName, Version>();
  private readonly transfers: WriteInParts | undefined;
  private readonly byKey: KeyParts | undefined;
  private readonly seemsToRead: boolean;
  private hasWritten = false;
  /** The runs that have come to further keys after a query on a whole database. */
  private discoveries = 0;

  constructor(options: LocalTransactionOptions) {
    this.options = options;
    this.deadlineMs = options.deadlineMs;
    this.seemsToRead = options.calls.every((call) => options.deps.seemsToRead(call));
    this.transfers = options.isInParts ? new WriteInParts(options.deps.transfers, this.versions) : undefined;
    this.byKey = this.transfers && KeyParts.of(options.deps.handler, options.client, options.calls, this.transfers);
  }

  get maxRows(): number {
    return this.byKey?.maxRows ?? MAX_ROWS;
  }

  get lockedRows(): Iterable<RowName> {
    return this.versions.keys();
  }

  /** Returns the last runs of the commands, and the written keys with their versions. */
  async reply(): Promise<TransactionReply> {
    const { ran, changed } = this.last;
    const { deps, told, calls } = this.options;
    const written = new Map<RowName, Version>();
    await forEachInSlices(changed.keys(), deps.rest, (row) => written.set(row, this.versions.get(row) ?? ZERO_VERSION));
    return { ran: told?.isCompact === false ? forEachCommand(ran, calls.length) : ran, written };
  }

  /** Runs the transaction on these keys, and retries an uncertain attempt that has written nothing. */
  async run(rows: MarkedRows): Promise<TransactionOutcome> {
    let outcome: TransactionOutcome | undefined;
    try {
      return (outcome = await this.settle(rows));
    } finally {
      this.transfers?.end(outcome !== 'committed');
      if (outcome !== 'committed') this.dropLast();
    }
  }

  private async settle(rows: MarkedRows): Promise<TransactionOutcome> {
    const { deps, calls } = this.options;
    const { deadlineMs } = this;
    for (;;) {
      const outcome = await this.attempt(rows);
      if (outcome !== 'uncertain') return outcome;
      // A transaction that has only read commands may still have written, by deleting an expired key. That deletion is
      // safe to repeat, so it does not count as a write.
      const isWrite = this.hasWritten && !calls.every((call) => deps.onlyReads(call));
      if (isWrite) return outcome;
      if (deps.coordinator.nowMs() >= deadlineMs) return 'no-quorum';
    }
  }

  private attempt(rows: MarkedRows): Promise<TransactionOutcome> {
    const { deps, roaming, calls, told, lacked, isLeased } = this.options;
    const { seemsToRead, deadlineMs } = this;
    return deps.transactions.protocol.run({
      rows,
      locked: (row, version) => {
        this.transfers?.locked(row);
        this.versions.set(row, version);
      },
      deadlineMs,
      lacked,
      isLeased,
      inParts: this.transfers,
      maxRows: this.maxRows,
      mayEndAsRead: seemsToRead
        ? () => told?.isTracked !== true || !hasAnnouncements(this.last.ran, told.isCompact)
        : undefined,
      hasExpired: () => told?.mayRun() === false,
      takesLocks: () => {
        if (told !== undefined) told.usesLocks = true;
      },
      mayCommit: told?.isTracked === true ? (lock) => this.mayCommit(told, lock) : undefined,
      scouts: calls.some((call) => isScript(call.command) && roaming.has(call)),
      body: (states, guess, cells) => this.body(states, guess, cells),
    });
  }

  private body(states: States, guess: Guess, cells?: GivenCells): Writes | Lacking {
    const { deps, roaming, client, calls, told, isOptional } = this.options;
    const { handler } = deps;
    this.dropLast();
    if (told?.mayRun() === false) return NOTHING.changed;
    const { transfers } = this;
    const fetch = transfers && ((row: RowName) => transfers.fetch(row));
    const mayReadAtOnce = told === undefined && this.seemsToRead;
    const options = { guess, cells, fetch, long: transfers?.long, mayReadAtOnce, isOptional };
    const made = this.byKey?.resultOn(states) ?? handler.runRows(calls, client, states, ZERO_VERSION, options);
    // The writes of such a run only show the next transactions of its batch which elements they will need.
    if (cells?.isIncomplete === true) return 'writes' in made ? made.writes : made;
    const isComplete = 'writes' in made && !handler.needsParts;
    const isOfOthers = handler.given.hasGuessed || (isComplete && handler.view.rowCount < states.size);
    if (isOfOthers && states.size > 0) for (const call of calls) if (isScript(call.command)) roaming.note(call);
    if (this.seemsToRead && handler.hasStaged)
      for (const call of calls) if (isScript(call.command)) deps.traits.noteWriter(call);
    if (client.wholeAnswers !== undefined && handler.given.hasGuessed && ++this.discoveries > MAX_DISCOVERIES) {
      const missed = this.likelyRows(states);
      if ('writes' in made && missed.size > 0) return { missed };
    }
    if (!('writes' in made)) return made;
    if (transfers !== undefined) transfers.uploads = made.uploads;
    if (told !== undefined)
      told.isTooLong = !fitsInAnswer(made.ran, made.writes.keys(), told.isTracked && made.writes.size > 0);
    if (told?.isTooLong !== true) this.last = { ran: made.ran, changed: made.writes };
    this.hasWritten ||= this.last.changed.size > 0;
    return this.last.changed;
  }

  private dropLast(): void {
    for (const { reply } of runsOf(this.last.ran)) discardStreams(reply);
    this.last = NOTHING;
  }

  /** A script that fails on a key which is guessed to be absent would otherwise discover one key in each run. */
  private likelyRows(held: States): Set<RowName> {
    const { view } = this.options.deps.handler;
    const most = Math.min(MIN_LIKELY_ROWS + READ_AHEAD * held.size, MAX_ROWS / 2 - held.size);
    const rows = new Set<RowName>();
    for (const { database, value } of this.options.client.wholeAnswers?.values() ?? []) {
      for (const key of likelyKeys(value)) {
        if (rows.size >= most) return rows;
        const row = rowNameOf(view.physicalDatabase(database), key, 0, key.length);
        if (!held.has(row)) rows.add(row);
      }
    }
    return rows;
  }

  /**
   * Asks the client's node whether a forwarded transaction may commit. A transaction that writes and announces nothing
   * is safe to repeat, so it may commit without asking.
   */
  private async mayCommit(told: ServedTransaction, lock: RowLock): Promise<boolean> {
    const { changed, ran } = this.last;
    return (
      (changed.size === 0 && !hasAnnouncements(ran, told.isCompact)) || (await told.mayCommit(lock, await this.reply()))
    );
  }
}
