/** Simulated nodes on which costs are counted. Only the network between them takes time, so time counts round trips. */

import { type Connection, sleep } from '../../../src/env/env.ts';
import { searchModule } from '../../../src/search/module.ts';
import { must } from '../../../src/util/assert.ts';
import { encodeCommand, type Word } from '../../support/raw-client.ts';
import { type BulkForm, decodeReply, Incomplete, RespError, type RespValue } from '../../support/resp-decoder.ts';
import type { Life } from '../event-loop.ts';
import { built } from '../node/inside-repair.ts';
import type { Host } from '../node/network.ts';
import { CLIENT_PORT, machineName } from '../node/setting.ts';
import { Stage } from '../node/stage.ts';
import { type Work, workSince, workSoFar } from './meter.ts';
import { replicaModule } from '../../../src/wiring/replica.ts';

export const ROUND_TRIP_MS = 2;

/** Work that goes on for longer than this after the last reply is not counted. */
const MAX_TRAILING_TRIPS = 100;

export type Cost = Work & { readonly roundTrips: number };

export type Commands = readonly (readonly Word[])[];

export interface Shape {
  readonly nodes: number;
  readonly replicas: number;
  /** So many successive nodes are the shards of one machine, and reach each other in no time. */
  readonly shards?: number;
  readonly flags?: readonly string[];
  readonly mostAtOnce?: number;
}

export class Rig {
  readonly stage: Stage;
  private readonly host: Host;
  private readonly life: Life;

  static async open(shape: Shape): Promise<Rig> {
    // A flush would add its own records to whichever command it met.
    const flags = ['--memtable-size', '16mb', ...(shape.flags ?? [])];
    const stage = await Stage.open({ ...shape, seed: 1, appendfsync: 'everysec', requestTimeoutMs: 5_000, flags });
    const { machines, network } = stage;
    network.faults = { ...network.faults, baseUs: 1, jitterUs: 0 };
    const placeOf = (index: number): number => Math.floor(index / (shape.shards ?? 1));
    for (const [i, from] of machines.entries()) {
      from.disk.faults.slowness = 0;
      // Other simulations want an index to write a segment after every few changes.
      const { upkeep } = must(from.node?.modules.partsOf(searchModule), 'it serves').searches.indexes;
      upkeep.limits = { ...upkeep.limits, tailChanges: 1_000 };
      for (const [j, to] of machines.entries())
        if (i === j || placeOf(i) !== placeOf(j)) network.lag(from.name, to.name, ROUND_TRIP_MS * 500);
    }
    if (shape.nodes > 1) await built(stage);
    await stage.loop.advance(3_000);
    return new Rig(stage);
  }

  private constructor(stage: Stage) {
    this.stage = stage;
    this.host = stage.network.addHost('clients', false);
    this.life = stage.loop.life();
  }

  /** Runs the simulation until `work` has ended. The other methods make progress only inside this one. */
  run<T>(work: () => Promise<T>): Promise<T> {
    return this.stage.loop.settle(work());
  }

  /** The virtual time, in round trips. */
  get now(): number {
    return this.stage.nowMs / ROUND_TRIP_MS;
  }

  pause(roundTrips: number): Promise<void> {
    return sleep(this.life, roundTrips * ROUND_TRIP_MS);
  }

  /** Waits until the nodes have sent and written nothing for a while. */
  async rest(): Promise<void> {
    for (let trips = 0; trips < MAX_TRAILING_TRIPS; trips++) {
      const before = workSoFar();
      await this.pause(1.1);
      const { messages, recordsWritten } = workSince(before);
      if (messages + recordsWritten === 0 && !this.hasPendingEntry) return;
    }
  }

  /** A replica writes the last round of a lease only after a delay. */
  private get hasPendingEntry(): boolean {
    return this.stage.machines.some(({ node }) => {
      const journals = node?.modules.partsOf(replicaModule)?.replica.journals;
      return journals?.opened.some(({ home }) => journals.pendingAt(home) !== undefined) === true;
    });
  }

  /** Includes what the nodes still do for the requests after they have replied. */
  async workOf(requests: () => Promise<unknown>): Promise<Work> {
    const before = workSoFar();
    await requests();
    await this.rest();
    return workSince(before);
  }

  connect(node: number, bulk: BulkForm): Promise<RigClient> {
    return new Promise((resolve, onFail) => {
      this.stage.network.of(this.host, this.life).connect({
        host: machineName(node),
        port: CLIENT_PORT,
        onFail,
        onOpen(connection) {
          const client = new RigClient(connection, bulk);
          resolve(client);
          return { onData: (bytes, end) => client.receive(bytes.subarray(0, end)), onDrain() {}, onClose() {} };
        },
      });
    });
  }
}

export class RigClient {
  private readonly connection: Connection;
  private readonly bulk: BulkForm;
  private readonly waiting: ((reply: RespValue) => void)[] = [];
  private isSubscribed = false;
  private unread = Buffer.alloc(0);

  constructor(connection: Connection, bulk: BulkForm) {
    this.connection = connection;
    this.bulk = bulk;
  }

  /** Rejects if a reply is or contains an error, since a command that fails costs little. */
  async pipeline(commands: Commands): Promise<RespValue[]> {
    this.connection.write(Buffer.concat(commands.map(encodeCommand)));
    const replies = await Promise.all(commands.map(() => new Promise<RespValue>((take) => this.waiting.push(take))));
    for (const [i, reply] of replies.entries()) {
      const error = errorIn(reply);
      if (error !== undefined) throw new Error(`${commands[i]?.join(' ').slice(0, 80)}: ${error.message}`);
    }
    return replies;
  }

  async call(...words: readonly Word[]): Promise<RespValue> {
    return (await this.pipeline([words]))[0] as RespValue;
  }

  /** The connection then discards whatever it receives. */
  async subscribe(channels: string): Promise<void> {
    await this.call('PSUBSCRIBE', channels);
    this.isSubscribed = true;
  }

  receive(bytes: Uint8Array): void {
    if (this.isSubscribed) return;
    this.unread = Buffer.concat([this.unread, bytes]);
    while (this.unread.length > 0) {
      const decoded = decodeReply(this.unread, 0, this.bulk);
      if (decoded instanceof Incomplete) return;
      this.unread = this.unread.subarray(decoded.end);
      must(this.waiting.shift(), 'a request waits for the reply')(decoded.value);
    }
  }
}

function errorIn(reply: RespValue): RespError | undefined {
  if (reply instanceof RespError) return reply;
  const failed = Array.isArray(reply) ? reply.find(errorIn) : undefined;
  return failed === undefined ? undefined : errorIn(failed);
}
