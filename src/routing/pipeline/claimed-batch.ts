/**
 * The commands of a batch with claims: runs them on the states that the proposer has read, and answers them.
 *
 * A batch holds the fronts of one or more lines, each as a *share*. A share is cut before its first command that cannot
 * run. The commands behind the cut have had no effect, and stay in their line. A command that was left to another
 * node is found out late, and also cuts the shares that depend on what has run behind it.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { ranBytes } from '../codecs/run-codec.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isPast, modifiedOf } from '../../keyspace/state/given-rows.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { type BatchStyle, MAX_BATCH_BYTES } from '../../repl/batch/batch-message.ts';
import type { BatchProposer, BatchTask } from '../../repl/batch/batch-proposer.ts';
import { BatchRow, type ReplicaSet } from '../../repl/batch/batch-row.ts';
import { withRun } from '../../repl/forwarding/own-runs.ts';
import { pushAll } from '../../util/arrays.ts';
import type { Client } from '../../dispatch/client.ts';
import { joinedRun, runsOf } from '../../dispatch/effects/run.ts';
import { isAnnounced, isOfChange, type Note } from '../../dispatch/pubsub/notify-events.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { RunDeps } from '../client-command.ts';
import { findOwnOutcome } from '../own-outcome.ts';
import { publishEvents } from './batch-events.ts';
import { failureRun, fixedCount, type Verdict, verdictsOf } from './batch-outcome.ts';
import { MAX_WORK_US } from './batch-plan.ts';
import { CommandRun, type CommandRunner, type Obstacle } from './command-runner.ts';
import { callsOf, type Line, type Queued } from './pipeline-order.ts';
import { RemoteCommands } from './remote-commands.ts';
import { giveRemote, isRemote } from '../../repl/reads/remote-rows.ts';
import { RemoteCollections } from '../../repl/transactions/remote-collections.ts';
import { isScript } from '../cluster-plan.ts';

/** A command runs alone after this many batches have failed for its keys. */
const MAX_FAILURES = 3;

/** A command that still needs the disk after the batch has waited this long for it runs alone. */
const MAX_LOAD_MS = 80;

export interface ClaimedBatchDeps {
  readonly runs: RunDeps;
  readonly server: Server;
  readonly proposer: BatchProposer;
  readonly runner: CommandRunner;
  /** Keeps the row out of batches for a while. */
  avoid(row: RowName, batchMs: number, isForReads: boolean): void;
  /** Takes the first commands out of the line, just before they are answered. */
  advance(line: Line, count: number): void;
  /** Called when the batch holds no claims any more. */
  released(batch: ClaimedBatch): void;
}

class Step extends CommandRun<BatchRow> {
  readonly queued: Queued;

  constructor(queued: Queued, rows: readonly BatchRow[]) {
    super(queued.call, rows);
    this.queued = queued;
  }

  get client(): Client {
    return this.queued.call.client;
  }

  hasNote(isWanted: (note: Note) => boolean): boolean {
    return runsOf(this.ran).some(({ notes }) => notes.some(isWanted));
  }
}

interface Share {
  readonly line: Line;
  readonly steps: readonly Step[];
  /** The steps before the cut. */
  ran: Step[];
  isCut: boolean;
  hasFailed: boolean;
  /** The first step on a row that may remain unconfirmed (repl/batch/fragile-rows.ts). */
  fragile: Step | undefined;
}

export class ClaimedBatch implements BatchTask {
  readonly id: Version;
  readonly style: BatchStyle;
  readonly isThorough: boolean;
  readonly rows: BatchRow[] = [];
  private readonly byName = new Map<RowName, BatchRow>();
  /** The lines that wait for this batch, because they need its rows. */
  readonly waiting: Line[] = [];
  commands = 0;
  urgency: BatchTask['urgency'] = undefined;
  private readonly deps: ClaimedBatchDeps;
  private readonly shares: Share[] = [];
  private readonly startMs: number;
  private readonly remote = new Map<MemberId, RemoteCommands<Step>>();
  private fetched: RemoteCollections | undefined = undefined;
  private loadsUntilMs: number | undefined = undefined;
  private workUs = 0;
  private bytes = 0;
  private isRunning = false;
  private hasNotes = false;
  private lingers = false;

  /** Throws `EngineError` if the clock issues no stamps. */
  constructor(deps: ClaimedBatchDeps, style: BatchStyle, isThorough: boolean) {
    const { coordinator } = deps.runs;
    this.deps = deps;
    this.style = style;
    this.isThorough = isThorough;
    // A batch without claims needs no id, so it works even if the disk is full.
    this.id = style === 'look' ? { stamp: 0, actor: coordinator.actor } : coordinator.newVersion();
    this.startMs = coordinator.nowMs();
  }

  private get onlyReads(): boolean {
    return this.style === 'look' || this.style === 'share';
  }

  /**
   * Whether these reads may be added although the batch has been proposed. The moment of a batch in the style `share`
   * comes only when its commands run, and its COMMIT confirms that the rows have stayed the same until then.
   */
  takesLate(reads: readonly Queued[]): boolean {
    if (this.style !== 'share' || this.isRunning) return false;
    // A read that has failed twice needs an urgent batch.
    return reads.every(({ rows, failures }) => failures <= 1 && rows.every((row) => this.byName.has(row)));
  }

  /** Adds the first commands of a line. Throws `EngineError`, and has then added no command. */
  add(line: Line, count: number, replicasOf: (row: RowName) => ReplicaSet): void {
    const steps = line.waiting.slice(0, count).map((queued) => {
      const rows = queued.rows.map((name) => {
        let row = this.byName.get(name);
        if (row === undefined) {
          this.byName.set(name, (row = new BatchRow(name, replicasOf(name))));
          this.rows.push(row);
        }
        if (queued.writes) row.ballot ??= this.deps.runs.coordinator.newVersion();
        row.needsElements ||= !mayRunElsewhere(queued) && mayReadMany(queued);
        return row;
      });
      if (this.style === 'share' && queued.failures > 1) this.urgency = { origin: this.id, takesLarge: false };
      return new Step(queued, rows);
    });
    this.shares.push({ line, steps, ran: [], isCut: false, hasFailed: false, fragile: undefined });
    this.commands += count;
  }

  // --- running -------------------------------------------------------------------------------------------------------

  run(ran: (lingers: boolean) => void): void {
    this.isRunning = true;
    void this.runAll(ran);
  }

  private async runAll(ran: (lingers: boolean) => void): Promise<void> {
    const { runs, proposer } = this.deps;
    const resolving =
      this.style === 'share' ? runs.transactions.newLockedValues(runs.deadlineMs()).resolve(this.rows) : undefined;
    if (resolving !== undefined) await resolving;
    if (proposer.isClosed) return;
    this.judgeRows();
    for (let loading = this.runShares(); loading !== undefined; loading = this.runShares())
      if (!(await loading)) return;
    const evaluations = Array.from(this.remote, ([holder, commands]) => this.evaluate(holder, commands));
    const stopped = evaluations.length === 0 ? [] : (await Promise.all(evaluations)).flat();
    if (stopped.length > 0) this.cutLate(new Set(stopped));
    for (const share of this.shares) share.ran.forEach((step) => this.use(step));
    ran(this.lingers);
  }

  /** A row that a command behind a cut has changed cannot be stored, so no command on that row stands. */
  private cutLate(stopped: ReadonlySet<Step>): void {
    const spoiled = new Set<BatchRow>();
    const falls = (step: Step): boolean => stopped.has(step) || step.rows.some((row) => spoiled.has(row));
    for (let known = -1; known < spoiled.size;) {
      known = spoiled.size;
      for (const { ran } of this.shares) {
        const cut = ran.findIndex(falls);
        for (const step of cut < 0 ? [] : ran.splice(cut))
          if (step.hasChanged || step.hasNote(isOfChange)) for (const row of step.rows) spoiled.add(row);
      }
    }
  }

  private use(step: Step): void {
    for (const row of step.rows) row.isUsed = true;
    if (!step.hasNote(isAnnounced)) return;
    this.hasNotes = true;
    this.lingers ||= step.hasNote(isOfChange);
  }

  private judgeRows(): void {
    const { deps } = this;
    const { coordinator } = deps.runs;
    let areValid = true;
    for (const row of this.rows) {
      // A row's modification version must rise, and may be ahead of the version against which the ballot was checked.
      if (row.ballot !== undefined && modifiedOf(row.before).stamp >= row.ballot.stamp) {
        coordinator.observe(modifiedOf(row.before).stamp);
        row.isValid = false;
      }
      if (row.isBusy) deps.avoid(row.row, coordinator.nowMs() - this.startMs, this.onlyReads);
      areValid &&= row.isValid;
    }
    if (areValid) return;
    for (const share of this.shares)
      for (const step of share.steps) if (!step.rows.every(isValid)) this.fail(share, step);
  }

  /** Continues where it has stopped. Returns a promise if it has to wait for the disk. */
  private runShares(): Promise<boolean> | undefined {
    const { clock } = this.deps.server.env;
    let nowUs = clock.monotonicUs();
    for (const share of this.shares) {
      while (!share.isCut && share.ran.length < share.steps.length) {
        const step = share.steps[share.ran.length] as Step;
        if (this.workUs > MAX_WORK_US || this.bytes > MAX_BATCH_BYTES) return undefined;
        const loading = this.runStep(share, step);
        if (loading !== undefined) return loading;
        const startUs = nowUs;
        nowUs = clock.monotonicUs();
        this.workUs += nowUs - startUs;
      }
    }
    return undefined;
  }

  private runStep(share: Share, step: Step): Promise<boolean> | undefined {
    share.isCut = !step.rows.every(isValid) || endangersOrder(share, step);
    if (share.isCut) return undefined;
    const holder = this.holderOf(step);
    const obstacle = holder === undefined ? this.deps.runner.run(step, step.client) : this.runWithout(holder, step);
    if (obstacle === 'moved' && step.cells?.isIncomplete === true) return this.fetch(share, step);
    if (obstacle instanceof Promise) return this.load(share, step, obstacle);
    if (obstacle !== undefined) this.stop(share, step, obstacle);
    else {
      this.bytes += ranBytes(step.ran) + (step.hasChanged ? (step.rows[0]?.state?.length ?? 0) : 0);
      share.ran.push(step);
      if (step.rows.some(isFragile)) share.fragile ??= step;
    }
    return undefined;
  }

  private async load(share: Share, step: Step, loading: Promise<boolean>): Promise<boolean> {
    const { runs, proposer } = this.deps;
    const untilMs = (this.loadsUntilMs ??= runs.coordinator.nowMs() + MAX_LOAD_MS);
    if (!(await loading) || runs.coordinator.nowMs() > untilMs) this.stop(share, step, 'alone');
    return !proposer.isClosed;
  }

  /** Elements are fetched for one command after another, so the batch is cut when that has taken as long as a load may. */
  private async fetch(share: Share, step: Step): Promise<boolean> {
    const { runs, proposer } = this.deps;
    const nowMs = runs.coordinator.nowMs();
    const isFirst = this.onlyReads && step === this.shares[0]?.steps[0];
    if (nowMs <= (this.loadsUntilMs ??= nowMs + MAX_LOAD_MS) || isFirst) await this.fetched?.fetch();
    else this.stop(share, step, share.ran.length > 0 ? 'full' : 'moved');
    return !proposer.isClosed;
  }

  /** Runs a command on a large collection that this node lacks: at `holder`, or on some fetched elements. */
  private runWithout(holder: MemberId, step: Step): Obstacle | Promise<boolean> | undefined {
    const { runs, runner } = this.deps;
    if (mayRunElsewhere(step.queued) && step.rows[0]?.wasLocked === false) return this.leaveTo(holder, step);
    if (step.queued.writes) return 'alone';
    const fetched = (this.fetched ??= new RemoteCollections(runs.transactions.remote));
    step.cells = fetched;
    fetched.beginRun();
    for (const row of step.rows.filter((each) => isRemote(each, runs.self))) {
      // The batch's own writes of the row are not known yet. And without claims, the replicas may have moved on.
      if (row.ballot !== undefined) return 'moved';
      if (!giveRemote(fetched, row)) return this.style === 'look' ? 'moved' : 'alone';
    }
    return runner.run(step, step.client);
  }

  private leaveTo(holder: MemberId, step: Step): Obstacle | undefined {
    if (step.call.group !== undefined && !this.deps.proposer.mayShare) return 'alone';
    const commands = this.remote.get(holder) ?? new RemoteCommands(this.deps.runs, holder);
    this.remote.set(holder, commands);
    commands.add(step);
    return undefined;
  }

  /** If the step needs a large collection that this node lacks, returns a node that has it. */
  private holderOf({ rows }: Step): MemberId | undefined {
    for (const { before, replicas, witnesses } of rows) {
      if (!isDelta(before)) continue;
      const holder = replicas.asked.find((member) => (replicas.tally.bitOf(member) & witnesses) !== 0);
      if (holder !== this.deps.runs.self) return holder;
    }
    return undefined;
  }

  /** Resolves to the steps that have not run. */
  private evaluate(holder: MemberId, commands: RemoteCommands<Step>): Promise<Step[]> {
    const all = (obstacle: Obstacle): Map<Step, Obstacle> => new Map(commands.runs.map((step) => [step, obstacle]));
    const take = (answer: Uint8Array): Map<Step, Obstacle> => {
      try {
        return commands.take(answer);
      } catch (thrown) {
        if (!(thrown instanceof DamagedError)) throw thrown;
        return all('alone');
      }
    };
    return new Promise((resolve) => {
      this.deps.proposer.askUnlessLate(holder, busMethod.EVALUATE, commands.encode(), (answer) => {
        const stopped = typeof answer === 'string' ? all('moved') : take(answer);
        for (const [step, obstacle] of stopped)
          this.stop(this.shares.find(({ ran }) => ran.includes(step)) as Share, step, obstacle);
        resolve([...stopped.keys()]);
      });
    });
  }

  private stop(share: Share, step: Step, obstacle: Obstacle): void {
    share.isCut = true;
    if (obstacle === 'alone') step.queued.mayClaim = false;
    else if (obstacle === 'moved') this.fail(share, step);
    else if (obstacle === 'expired') {
      const wallMs = this.deps.server.env.clock.wallMs();
      step.queued.writes = true;
      for (const { queued, rows } of share.steps) queued.writes ||= rows.some(({ before }) => isPast(before, wallMs));
    }
  }

  private fail(share: Share, { queued }: Step): void {
    share.hasFailed = true;
    if (++queued.failures >= MAX_FAILURES) queued.mayClaim = false;
  }

  // --- answering -----------------------------------------------------------------------------------------------------

  end(release: () => void, settled: () => void): void {
    const { deps, shares } = this;
    const isClear = ({ ran }: Share): boolean => ran.every(({ rows }) => rows.every(isOrdered));
    deps.released(this);
    const doubtful = shares.filter((share) => !isClear(share));
    if (this.hasNotes) this.announce((share) => !doubtful.includes(share), this.lingers ? release : undefined);
    for (const share of shares) if (!doubtful.includes(share)) this.answer(share, share.ran.length);
    if (doubtful.length > 0) void this.resolve(doubtful).then(settled);
    else settled();
  }

  /**
   * Announces what is due, once. The event of a change is due when the change is chosen. Any other note is due only when
   * its command `stands`, since that may otherwise run again.
   */
  private announce(stands: (share: Share, index: number) => boolean, done: (() => void) | undefined): void {
    const notes: Note[] = [];
    for (const share of this.shares) {
      for (const [i, step] of share.ran.entries()) {
        if (!step.rows.every(isChosen)) continue;
        for (const run of runsOf(step.ran)) pushAll(notes, run.takeNotes(stands(share, i) ? isAnnounced : isOfChange));
      }
    }
    if (notes.length > 0) publishEvents(this.deps.runs, this.deps.proposer, notes, () => done?.());
    else done?.();
  }

  /** Finds out what has become of the rows that the replicas have not confirmed, and then answers these shares. */
  private async resolve(shares: readonly Share[]): Promise<void> {
    const { runs } = this.deps;
    const deadlineMs = runs.deadlineMs();
    const findWrite = async (each: BatchRow): Promise<void> => {
      const { row, before, state: after } = each;
      const run = withRun(undefined, { row, ballot: each.ballot as Version, before, after, result: undefined });
      const outcome = await findOwnOutcome(runs, run, deadlineMs);
      if (outcome !== 'uncertain') each.fate = typeof outcome === 'object' ? 'applied' : 'void';
    };
    await Promise.all(this.rows.filter(({ fate }) => fate === 'unknown').map(findWrite));
    // A read before a write that stands cannot run again. It is still right if its key has not changed since.
    const checkRead = (each: BatchRow): Promise<void> =>
      new Promise((resolve) => {
        runs.coordinator.read(each.row, 'none', deadlineMs, (read) => {
          if (read.kind === 'done' && equalVersions(read.version, each.version as Version)) each.fate = 'ordered';
          resolve();
        });
      });
    const fixed = new Set(shares.flatMap(({ ran }) => ran.slice(0, fixedCount(ran)).flatMap(({ rows }) => rows)));
    const reads = [...fixed].filter((row) => row.fate === 'void' && row.written === undefined && row.hasQuorum);
    await Promise.all(reads.map(checkRead));
    const judged = new Map(shares.map((share) => [share, verdictsOf(share.ran)]));
    this.announce((share, i) => (judged.get(share)?.[i] ?? 'no-quorum') !== 'no-quorum', undefined);
    for (const [share, verdicts] of judged) {
      for (const step of share.ran.slice(verdicts.length)) this.fail(share, step);
      this.answer(share, verdicts.length, verdicts);
    }
  }

  private answer({ line, steps, hasFailed }: Share, count: number, verdicts?: readonly Verdict[]): void {
    const answered = steps.slice(0, count);
    // A reply may start the connection's next command, whose session must cover the whole batch.
    answered.forEach((step, i) => this.record(step, verdicts?.[i] ?? 'reply'));
    line.noteBatch(count, steps.length, hasFailed);
    this.deps.advance(line, count);
    for (const { queued, ran } of answered) queued.call.end(ran);
  }

  private record(step: Step, verdict: Verdict): void {
    const { client, command, isRead } = step.queued.call;
    if (verdict !== 'reply') {
      const failure = failureRun(command, verdict, this.deps.runs.coordinator.counts);
      // A write that has taken effect out of order gets an error, but has its effects.
      step.ran =
        verdict === 'uncertain' && step.rows.every(isChosen) ? joinedRun(failure.reply, runsOf(step.ran)) : failure;
      return;
    }
    for (const { row, state } of step.rows) {
      if (isRead) client.cluster.noteRead(row, modifiedOf(state), false);
      else client.cluster.noteWrite(row, step.modified, false);
    }
  }
}

/** A command on several keys needs them all at one node, and a script needs this node's scripts and users. */
function mayRunElsewhere({ rows, call }: Queued): boolean {
  return (
    rows.length === 1 && (call.command.runs === undefined || !callsOf(call).some(({ command }) => isScript(command)))
  );
}

/** EXISTS, MGET and the like need no elements, or few. */
function mayReadMany({ call }: Queued): boolean {
  return callsOf(call).some(({ command }) => isScript(command) || !command.flags.includes('fast'));
}

/** Whether the step writes behind a fragile one, and they do not belong to one run of commands on the same key. */
function endangersOrder({ fragile, ran }: Share, step: Step): boolean {
  if (fragile === undefined || !step.queued.writes) return false;
  return [...ran.slice(ran.indexOf(fragile)), step].some(({ rows }) => rows.some((row) => row !== fragile.rows[0]));
}

function isFragile(row: BatchRow): boolean {
  return row.isFragile;
}

function isValid(row: BatchRow): boolean {
  return row.isValid;
}

function isChosen({ fate }: BatchRow): boolean {
  return fate === 'ordered' || fate === 'applied';
}

function isOrdered(row: BatchRow): boolean {
  return row.fate === 'ordered';
}
