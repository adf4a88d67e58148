/**
 * Takes the commands of this node's clients to the leaseholder, which may be this node, and brings back their runs
 * (docs/design/lease.md). The requests of one tick travel as one parcel, which is forwarded at most once like any other
 * write (repl/forwarding/forward.ts). So the id, the receipt and the answer are paid for once for all of them.
 */

import type { Answer } from '../../cluster/bus.ts';
import type { MemberId } from '../../cluster/member.ts';
import { failedRun, type Ran } from '../../dispatch/effects/run.ts';
import { needsOf } from '../codecs/run-codec.ts';
import type { Client } from '../../dispatch/client.ts';
import type { ClusterDeps } from '../../dispatch/cluster/router.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import type { Hooked } from '../../util/hooks.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions } from '../../keyspace/versions/version.ts';
import { type ForwardFailure, type ForwardTask, UNKNOWN_COMMAND } from '../../repl/forwarding/forward.ts';
import type { TrackedRequest } from '../../repl/forwarding/tracked-request.ts';
import { type LeaseAddress, WORK_LEASES, type WorkLeases } from '../../repl/lease/round-work.ts';
import { must } from '../../util/assert.ts';
import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import type { RunDeps } from '../client-command.ts';
import type { ForwardedCommand } from '../codecs/forward-codec.ts';
import type { RowCommand } from '../row-handler.ts';
import type { SentScripts } from '../sent-scripts.ts';
import { USED_TOGETHER, type UsedTogether } from '../used-together.ts';
import { HeldParcel } from './held-parcel.ts';
import {
  commandsIn,
  decodeParcel,
  decodeParcelAnswer,
  encodeParcel,
  type ParcelAnswer,
  type ParcelFailure,
  type ParcelReceiver,
  type Request,
  type Result,
  type Step,
  type Stop,
} from './parcel-codec.ts';
import { allReachableSupport } from '../../cluster/cluster-view.ts';
import { CommitDelay } from '../../repl/lease/commit-delay.ts';
import { isScript } from '../cluster-plan.ts';
import { failureText } from '../../commands/errors-cluster.ts';

/** A parcel takes no request that would bring it above this many commands, or bytes of arguments. */
const MAX_COMMANDS = 256;
const MAX_BYTES = 32 * 1024;
/** Beyond this many bytes for each argument, a command on strings only copies. */
const SHORT_ARGUMENT_BYTES = 64;
const NONE: readonly never[] = [];

export interface Relayed {
  /** See `Result`. The other steps have had no effect, unless `stop` is `uncertain`. */
  readonly steps: readonly Ran[];
  readonly stop: Stop | ParcelFailure;
  /** The keys that the steps have written. If they may have used keys that they do not declare, these include those of the other requests in its parcel. */
  readonly written: readonly RowName[];
}

export interface RelayRequest extends Request {
  /** The keys that its steps declare; at least one. */
  readonly rows: readonly RowName[];
  readonly deadlineMs: number;
  /** Called once. With `again`, at least one step has run. */
  ended(relayed: Relayed): void;
}

/** The result of a step. After `declined` and `unleased` it must take another path. */
export type RelayedStep = { readonly ran: Ran; readonly written: readonly RowName[] } | 'declined' | 'unleased';

export class CommandRelay implements ParcelReceiver {
  readonly together: Hooked<UsedTogether>;
  readonly runs: RunDeps;
  private readonly host: ClusterDeps;
  private readonly sent: SentScripts;
  private readonly leasesHook: Hooked<WorkLeases>;
  private readonly standIns: readonly Client[];
  private filling: SentParcel[] = [];
  private isDue = false;
  private readonly delay: CommitDelay<Client>;

  constructor(runs: RunDeps, host: ClusterDeps, sent: SentScripts) {
    this.runs = runs;
    this.host = host;
    this.sent = sent;
    const { timers } = host.server.env;
    this.delay = new CommitDelay(
      { nowMs: () => runs.coordinator.nowMs(), after: (ms, run) => timers.after(ms, run) },
      this.flush,
    );
    this.leasesHook = host.server.hooks.use(WORK_LEASES);
    this.together = host.server.hooks.use(USED_TOGETHER);
    this.standIns = [false, true].map((isResp3) => standInFor(host.server, { isResp3, database: 0 }));
  }

  get leases(): WorkLeases | undefined {
    return this.leasesHook.provider;
  }

  get isKnownToAll(): boolean {
    return allReachableSupport(this.runs.view, 'parcels');
  }

  /** Sends a request of one step at the end of the tick, or after the commit delay. */
  run(lease: LeaseAddress, request: Omit<RelayRequest, 'ended'>): Promise<RelayedStep> {
    if (!this.isDue) this.host.server.env.timers.atTickEnd(this.flush);
    this.isDue = true;
    const { client, steps, watched, isTransaction, waitsForLocks, rows, deadlineMs } = request;
    return new Promise((resolve) => {
      const ended = ({ steps: results, stop, written }: Relayed): void => {
        if (stop === 'declined' || stop === 'unleased') resolve(stop);
        else if (stop === 'done' || stop === 'again') resolve({ ran: results[0] as Ran, written });
        else resolve({ ran: failedRun(failureText(stop)), written });
      };
      this.add(lease, { client, steps, watched, isTransaction, waitsForLocks, rows, deadlineMs, ended });
    });
  }

  /** The caller must call `flush` in this tick. */
  add(lease: LeaseAddress, request: RelayRequest): void {
    if (request.isTransaction || request.steps.length === 1) this.together.provider?.note(request.rows);
    this.delay.arrived(request.client, commandsIn(request.steps));
    const open = this.filling.findLast((each) => each.lease.home === lease.home && each.lease.holder === lease.holder);
    if (open?.add(request) !== true) this.filling.push(new SentParcel(this, lease, request));
  }

  readonly flush = (): void => {
    const { filling } = this;
    this.isDue = false;
    if (filling.length === 0 || this.delay.holdsBack()) return;
    this.delay.started();
    for (const { requests } of filling) for (const { client } of requests) this.delay.expect(client);
    this.filling = [];
    for (const parcel of filling) this.start(parcel);
  };

  private start(sent: SentParcel): void {
    const { coordinator, forwarder, self: origin } = this.runs;
    const { firstRow: row, requests, deadlineMs, lease } = sent;
    const learner = lease.holder === origin ? 0 : forwarder.learnerFor(slotOfRow(row), lease.holder);
    sent.needs = needsOf(this.runs.view, lease.holder);
    const isCompact = lease.holder === origin || sent.needs !== undefined;
    const parcel = { origin, learner, isCompact, leftMs: deadlineMs - coordinator.nowMs(), row, requests };
    if (lease.holder === origin) this.submit(new HeldParcel(this.runs, parcel, (answer) => this.ended(sent, answer)));
    else {
      const payload = encodeParcel(parcel, sent.hasScripts ? this.sent.senderTo(lease.holder) : asItIs);
      forwarder.forward(lease.holder, row, payload, sent, deadlineMs);
    }
  }

  ended(parcel: SentParcel, answer: ParcelAnswer | ParcelFailure): void {
    const { lease, requests } = parcel;
    this.delay.answered();
    this.leases?.noteAnswer(lease, typeof answer === 'object');
    for (let i = 0; i < requests.length; i++) {
      const request = requests[i] as RelayRequest;
      if (typeof answer === 'string') this.fail(request, answer);
      else this.answer(parcel, request, answer.results[i] as Result, answer);
    }
  }

  private fail(request: RelayRequest, failure: ParcelFailure): void {
    const { runs } = this;
    const hasTime = runs.coordinator.nowMs() < request.deadlineMs;
    const onlyReads = request.steps.flat().every((call) => runs.onlyReads(call));
    const mayRepeat = failure === 'uncertain' ? onlyReads : failure !== 'overloaded';
    request.ended({ steps: NONE, stop: mayRepeat ? (hasTime ? 'unleased' : 'no-quorum') : failure, written: NONE });
  }

  private answer(
    parcel: SentParcel,
    request: RelayRequest,
    { steps: results, stop }: Result,
    answer: ParcelAnswer,
  ): void {
    // A parcel of its own can wait at the leaseholder for a lock or the disk, without holding up other clients.
    if (results.length === 0 && stop === 'again') {
      this.start(new SentParcel(this, parcel.lease, request));
      return;
    }
    const { client, steps } = request;
    const { version, versions } = answer;
    const written: RowName[] = [];
    if (parcel.hasScripts) results.forEach((ran, i) => this.sent.ran(parcel.lease.holder, steps[i] as Step, ran));
    for (const row of steps.some(mayUseOtherKeys) ? versions.keys() : request.rows) {
      const seen = versions.get(row);
      if (seen === undefined) continue;
      if (equalVersions(seen, version)) {
        written.push(row);
        client.cluster.noteWrite(row, version, false);
      } else client.cluster.noteRead(row, seen, false);
    }
    request.ended({ steps: results, stop, written });
  }

  // --- at the leaseholder ------------------------------------------------------------------------------------------

  /** Serves another node's parcel. Throws `DamagedError`. */
  serve(payload: Uint8Array, answer: Answer, tracked: TrackedRequest | undefined): void {
    const parcel = decodeParcel(payload, this);
    const held = new HeldParcel(this.runs, parcel, { answer, tracked });
    if (tracked !== undefined) this.leases?.correct(held.slot, tracked);
    let fetches: Promise<unknown>[] | undefined;
    for (const { steps } of parcel.requests) {
      for (const step of steps) {
        const fetch = this.host.server.scripts.exchange.bring(step);
        if (fetch !== undefined) (fetches ??= []).push(fetch);
      }
    }
    if (fetches === undefined) this.submit(held);
    else void Promise.all(fetches).then(() => this.submit(held));
  }

  resolve({ args, database }: ForwardedCommand): RowCommand {
    const command = this.host.table.resolve(args);
    if (command === undefined || command.access === 'none') throw new DamagedError(UNKNOWN_COMMAND);
    return { command, args, database };
  }

  standIn(isResp3: boolean): Client {
    return this.standIns[Number(isResp3)] as Client;
  }

  private submit(held: HeldParcel): void {
    this.runs.transactions.protocol.counts.transactions += held.transactions;
    must(this.leases, 'a node that is sent parcels has leases').submit(held);
  }
}

function mayUseOtherKeys(step: Step): boolean {
  return step.some(({ command }) => command.meetsOtherRows !== undefined || command.followsReferences === true);
}

function asItIs(step: Step): Step {
  return step;
}

/** A parcel at its origin. */
class SentParcel implements ForwardTask {
  readonly recovery = 'transaction';
  readonly requests: RelayRequest[] = [];
  readonly firstRow: RowName;
  lease: LeaseAddress;
  deadlineMs = Infinity;
  needs: ForwardTask['needs'] = undefined;
  hasScripts = false;
  copiedBytes = 0;
  private readonly relay: CommandRelay;
  private commands = 0;
  private bytes = 0;

  constructor(relay: CommandRelay, lease: LeaseAddress, first: RelayRequest) {
    this.relay = relay;
    this.lease = lease;
    this.firstRow = must(first.rows[0], 'a relayed request has a key');
    this.add(first);
  }

  get anchor(): number {
    return this.lease.home;
  }

  /** Returns false if the parcel is full. */
  add(request: RelayRequest): boolean {
    let copiedBytes = 0;
    for (const step of request.steps) {
      this.commands += step.length;
      for (const { command, args } of step) {
        const { byteLength, count } = args;
        this.bytes += byteLength;
        if (command.doc.group === 'string') copiedBytes += Math.max(0, byteLength - SHORT_ARGUMENT_BYTES * count);
        this.hasScripts ||= isScript(command);
      }
    }
    if (this.requests.length > 0 && (this.commands > MAX_COMMANDS || this.bytes > MAX_BYTES)) return false;
    this.requests.push(request);
    this.copiedBytes += copiedBytes;
    this.deadlineMs = Math.min(this.deadlineMs, request.deadlineMs);
    return true;
  }

  redirect(member: MemberId): boolean {
    const lease = this.relay.leases?.leaseOf(slotOfRow(this.firstRow));
    if (lease?.holder === member) this.lease = lease;
    return lease?.holder === member;
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    let answer: ParcelAnswer | ParcelFailure = 'uncertain';
    try {
      const from = new ByteReader(payload, start, end).compact(this.needs !== undefined);
      answer = decodeParcelAnswer(from, this.requests.length, this.relay.runs.server.stats.commands);
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
    }
    this.relay.ended(this, answer);
  }

  runHere(): void {
    this.relay.ended(this, 'unleased');
  }

  failed(reason: ForwardFailure): void {
    this.relay.ended(this, reason === 'unknown-command' ? 'unleased' : reason);
  }
}
