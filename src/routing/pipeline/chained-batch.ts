/**
 * A batch whose keys have one replica each, at the client's node. It divides the front of a line among those replicas,
 * starts the chain (chain-node.ts), and answers the commands before the cut.
 */

import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { machineOf } from '../../cluster/machines.ts';
import type { MemberId } from '../../cluster/member.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { Ran, Run } from '../../dispatch/effects/run.ts';
import { ownReplies } from '../row-handler.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import type { Fate } from '../../repl/batch/batch-row.ts';
import type { Tracking } from '../../repl/forwarding/outcomes.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { RunDeps } from '../client-command.ts';
import { plan, Planned, planOf } from '../cluster-plan.ts';
import { isPlainCommand, MAX_SOLE_BYTES } from '../sole-replica.ts';
import { failureRun, verdictsOf } from './batch-outcome.ts';
import { ChainItem, cutOf, encodeParts, type Part, takeResults } from './chain-message.ts';
import type { ChainNode } from './chain-node.ts';
import { MAX_PARTS, MIN_PROGRESS } from './chain-part.ts';
import type { Line, OrderedCommand, Queued } from './pipeline-order.ts';

/** A chain through this many other nodes takes no more round trips than claims do. */
const SHORT_CHAIN = 2;

/** A longer one must stay on this machine, and have this many keys for each message, since lines do not share chains. */
const MIN_KEYS_PER_NODE = 4;

export interface ChainedBatchDeps {
  readonly runs: RunDeps;
  readonly server: Server;
  readonly view: ClusterView;
  readonly node: ChainNode;
  /** Takes the first commands out of the line, just before they are answered. */
  advance(line: Line, count: number): void;
}

const planned = new Planned();

export class ChainedBatch {
  private readonly deps: ChainedBatchDeps;
  private readonly line: Line;
  private readonly client: Client;
  private readonly commands: readonly Queued[];
  private readonly wallMs: number;
  /** The items of each command. */
  private readonly items: ChainItem[][] = [];
  private readonly own: ChainItem[] = [];
  private readonly others: Part[] = [];
  private keys = 0;
  private isCompact = false;
  private tracking: Tracking | undefined = undefined;

  constructor(deps: ChainedBatchDeps, line: Line, count: number) {
    this.deps = deps;
    this.line = line;
    this.commands = line.waiting.slice(0, count);
    this.client = (line.waiting[0] as Queued).call.client;
    this.wallMs = deps.server.env.clock.wallMs();
  }

  /** Returns false, and has done nothing, if the commands cannot be a chain. */
  start(): boolean {
    const { deps, client, commands, others } = this;
    if (client.tracking !== undefined || !commands.every((each) => this.add(each)) || !this.isShortEnough())
      return false;
    if (!others.every(({ member }) => deps.view.isHealthy(member) && deps.view.supports(member, 'claims')))
      return false;
    const writer = others.find(({ items }) => items.some(({ writes }) => writes));
    const tracking = writer && deps.runs.forwarder.outcomes?.track(writer.member, '', 'row', 0);
    if (writer !== undefined && tracking === undefined) return false;
    this.tracking = tracking;
    const isCompact = (this.isCompact = others.every(({ member }) => deps.view.supports(member, 'effects')));
    const request = {
      id: tracking?.id ?? 0,
      expiry: tracking?.expiry ?? 0,
      isResp3: client.protocol === 3,
      isCompact,
      cut: commands.length,
      rest: encodeParts(others, isCompact),
    };
    deps.node.run(this.own, request, client.context, (answer) => this.end(answer));
    return true;
  }

  private add({ call, rows, isLocal }: Queued): boolean {
    if (isLocal) {
      this.items.push([]);
      return true;
    }
    const { command, args, database } = call;
    const position = this.items.length;
    if (!isPlainCommand(command) || args.byteLength > MAX_SOLE_BYTES) return false;
    planOf(command, args, planned);
    if (planned.kind === plan.ROW) {
      const item = new ChainItem(position, rows[0] as RowName, { command, args, database }, planned.keyAt);
      this.items.push([item]);
      return this.place(item);
    }
    const items = rows.map((row) => new ChainItem(position, row, undefined, 0));
    this.items.push(items);
    return planned.kind === plan.READ && items.every((item) => this.place(item));
  }

  private place(item: ChainItem): boolean {
    const { view } = this.deps;
    const { current, incoming } = view.replicas(slotOfRow(item.row));
    const member = current[0] as MemberId;
    this.keys++;
    if (member === view.self) this.own.push(item);
    else if (this.others.find((part) => part.member === member)?.items.push(item) === undefined)
      this.others.push({ member, items: [item] });
    return current.length === 1 && incoming.length === 0;
  }

  private isShortEnough(): boolean {
    const { length } = this.others;
    if (length <= SHORT_CHAIN) return true;
    if (length >= MAX_PARTS || this.keys < MIN_KEYS_PER_NODE * length) return false;
    return new Set(this.deps.view.topology?.members.map(machineOf)).size === 1;
  }

  private end(answer: Uint8Array): void {
    const cut = cutOf(answer);
    if (cut === undefined) {
      void this.resolve();
      return;
    }
    const ran = this.commands.slice(0, cut);
    try {
      takeResults(new ByteReader(answer).compact(this.isCompact), this.others, this.deps.server.stats.commands);
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.deps.server.env.log.error('received a malformed answer from a replica', { cause: thrown.message });
      this.answer(ran.map(({ call }) => failureRun(call.command, 'uncertain', this.deps.runs.coordinator.counts)));
      return;
    }
    // A reply may start the connection's next command, whose session must cover the whole batch.
    this.answer(ran.map(({ call }, i) => this.record(call, this.items[i] as ChainItem[])));
  }

  private record(call: OrderedCommand, items: readonly ChainItem[]): Ran {
    if (items.length === 0) return [];
    const { runs } = this.deps;
    const { cluster } = this.client;
    const { keyAt, row, writes, modified, run } = items[0] as ChainItem;
    if (keyAt === 0) return this.readSeveral(call, items);
    if (writes) {
      // The id of the next batch must be higher, or this write could be mistaken for one of that batch.
      runs.coordinator.observe(modified.stamp);
      cluster.noteWrite(row, modified, false);
    } else cluster.noteRead(row, modified, false);
    return run;
  }

  /** Runs a read of several keys on the states that they had at its position. */
  private readSeveral(call: OrderedCommand, items: readonly ChainItem[]): Run {
    const { runs } = this.deps;
    const { handler } = runs;
    handler.begin(call.database);
    // A key that has expired since then may have been live for a later command.
    handler.view.nowMs = this.wallMs;
    for (const { row, run } of items) {
      const { reply } = run;
      if (reply instanceof ErrorReply) return run;
      const state = reply instanceof Uint8Array ? reply : undefined;
      if (isDelta(state)) return failureRun(call.command, 'no-quorum', runs.coordinator.counts);
      handler.given.give(row, state);
      this.client.cluster.noteRead(row, modifiedOf(state), false);
    }
    return ownReplies(handler.run(call, this.client));
  }

  /** The answer is lost, so this node has written nothing. Finds out which writes other nodes have certainly not made. */
  private async resolve(): Promise<void> {
    const { runs } = this.deps;
    const deadlineMs = runs.deadlineMs();
    const fateOf = async (row: RowName): Promise<[RowName, Fate]> => {
      const outcome = await runs.forwarder.outcomes?.ofForwarded({ ...(this.tracking as Tracking), row }, deadlineMs);
      return [row, outcome === 'not-applied' ? 'void' : 'unknown'];
    };
    const written = new Set(
      this.others.flatMap(({ items }) => items.flatMap(({ row, writes }) => (writes ? [row] : []))),
    );
    const fates = new Map(await Promise.all(Array.from(written, fateOf)));
    const verdicts = verdictsOf(
      this.items.map((items) => ({
        rows: items.map(({ row }) => ({ fate: fates.get(row) ?? 'void' })),
        hasChanged: items.some(({ writes }) => writes),
      })),
    );
    const { counts } = runs.coordinator;
    this.answer(
      verdicts.map((verdict, i) =>
        verdict === 'reply' ? [] : failureRun((this.commands[i] as Queued).call.command, verdict, counts),
      ),
    );
  }

  private answer(results: readonly Ran[]): void {
    const { line, commands } = this;
    line.chains.note(results.length < Math.min(commands.length, MIN_PROGRESS));
    if (results.length === commands.length) line.noteBatch(results.length, commands.length, false);
    this.deps.advance(line, results.length);
    results.forEach((ran, i) => commands[i]?.call.end(ran));
  }
}
