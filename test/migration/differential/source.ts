/** The source of a differential run: real servers in one of three shapes, each master with a real replica. */

import assert from 'node:assert/strict';

import { SLOT_COUNT, slotOf } from '../../../src/schema/slot.ts';
import type { SeededRandom } from '../../crash/seeded-random.ts';
import { RawClient } from '../../support/raw-client.ts';
import { RespError } from '../../support/resp-decoder.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import {
  ask,
  askAll,
  assignSlots,
  type At,
  infoOf,
  meet,
  SlotMove,
  startClusterNode,
  startSource,
} from '../replication-support.ts';
import type { Words } from './workload.ts';

export const SHAPES = ['single', 'replica', 'cluster'] as const;
export type Shape = (typeof SHAPES)[number];

/** The hash tags of the keys. Each names a slot that may move. */
export const TAGS = ['{t0}', '{t1}', '{t2}', '{t3}', '{t4}', '{t5}'];

/** The backlog lets a follower resume after any pause of a run. */
const FLAGS = ['--repl-backlog-size', '64mb', '--repl-ping-replica-period', '5'];

interface Shard {
  /** Takes the writes. */
  master: ServerProcess;
  /** Kvorum and the real replica follow it. It is the master, or a replica of it. */
  followed: ServerProcess;
  replica: ServerProcess;
}

export class Source {
  readonly shape: Shape;
  readonly shards: Shard[] = [];
  private readonly program: string;
  private readonly servers = new Set<ServerProcess>();
  private readonly clients = new Map<At, RawClient>();
  private readonly replicas = new Map<string, Shard>();
  private move: { readonly tag: string; readonly to: Shard; readonly steps: SlotMove } | undefined = undefined;

  constructor(program: string, shape: Shape) {
    this.program = program;
    this.shape = shape;
  }

  get first(): Shard {
    return this.shards[0] as Shard;
  }

  async start(): Promise<void> {
    if (this.shape === 'cluster') {
      await this.startCluster();
      return;
    }
    const master = await this.startServer();
    const followed = this.shape === 'single' ? master : await this.startServer(master);
    this.shards.push({ master, followed, replica: await this.startServer(followed) });
    for (const tag of TAGS) this.replicas.set(tag, this.first);
    await this.untilReplicated();
  }

  async stop(): Promise<void> {
    await Promise.all([...this.servers].map((server) => server.kill().then(() => server.removeDirectory())));
  }

  /** The commands, with the tag before each key. */
  async tagged(tag: string, commands: readonly Words[]): Promise<Words[]> {
    const keys = await askAll(
      this.first.master,
      commands.map((words) => ['COMMAND', 'GETKEYS', ...words]),
    );
    return commands.map((words, i) => {
      const own = Array.isArray(keys[i]) ? (keys[i] as string[]) : [];
      const isPattern = (at: number): boolean => /^sort/i.test(words[0] ?? '') && (words[at] ?? '').includes('*');
      return words.map((word, at) => ((at > 0 && own.includes(word)) || isPattern(at) ? tag + word : word));
    });
  }

  /** Sends commands on keys with this tag, and follows ASK. */
  async send(tag: string, commands: readonly Words[]): Promise<void> {
    const replies = await (await this.clientOf((this.replicas.get(tag) as Shard).master)).pipeline(commands);
    const asked = commands.filter((_, i) => replies[i] instanceof RespError && replies[i].message.startsWith('ASK'));
    if (this.move?.tag !== tag || asked.length === 0) return;
    await askAll(
      this.move.to.master,
      asked.flatMap((words) => [['ASKING'], words]),
    );
  }

  async sendToAll(words: Words): Promise<void> {
    for (const { master } of this.shards) await ask(master, ...words);
  }

  /** Takes one step of resharding: begins to move a slot, moves some keys, or ends the move. */
  async reshard(random: SeededRandom): Promise<void> {
    const { move } = this;
    if (move !== undefined) {
      if (random.next() < 0.6) await move.steps.moveKeys(1 + random.below(10));
      else await this.finishMove();
      return;
    }
    const tag = random.pick(TAGS);
    const from = this.replicas.get(tag) as Shard;
    const to = random.pick(this.shards.filter((shard) => shard !== from));
    if (random.next() < 0.3 && (await this.moveAtomically(tag, from, to))) return;
    this.move = { tag, to, steps: new SlotMove(slotOfTag(tag), from.master, to.master) };
    await this.move.steps.begin();
  }

  /** Adds a master without slots. */
  async addShard(): Promise<void> {
    const [master, replica] = [await this.startNode(), await this.startNode()];
    await meet([...this.servers]);
    await this.replicate(master, replica);
    await ask(master, 'FUNCTION', 'RESTORE', await this.functionPayload(), 'FLUSH');
    await this.untilReplicated();
  }

  /** Makes the replica of a shard its master. */
  async failOver(random: SeededRandom): Promise<void> {
    await this.finishMove();
    await this.untilReplicated();
    const shard = this.replicas.get(random.pick(TAGS)) as Shard;
    const { master, replica } = shard;
    const id = String(await ask(replica, 'CLUSTER', 'MYID'));
    assert.equal(await ask(replica, 'CLUSTER', 'FAILOVER', 'TAKEOVER'), 'OK');
    Object.assign(shard, { master: replica, followed: replica, replica: master });
    for (const server of this.servers) {
      await until('all nodes know of the failover', async () =>
        new RegExp(`^${id} \\S+ (myself,)?master`, 'm').test(String(await ask(server, 'CLUSTER', 'NODES'))),
      );
    }
    await this.untilReplicated();
  }

  /** Restarts the server that is followed, with its data. */
  async restart(): Promise<void> {
    const shard = this.first;
    const { followed, master } = shard;
    await this.untilReplicated();
    await ask(followed, 'SAVE');
    await followed.kill();
    this.servers.delete(followed);
    const { port, directory } = followed;
    const flags = [...FLAGS, ...(followed === master ? [] : ['--replicaof', '127.0.0.1', String(master.port)])];
    shard.followed = await startSource({ port, directory, ownsDirectory: true, flags }, this.program);
    this.servers.add(shard.followed);
    if (followed === master) shard.master = shard.followed;
  }

  /** Cuts the links of one shard. `forgets`: its replicas cannot resume, and need a full synchronization. */
  async cut(random: SeededRandom, forgets: boolean): Promise<void> {
    const { master, followed } = random.pick(this.shards);
    if (forgets) await ask(master, 'DEBUG', 'CHANGE-REPL-ID');
    await ask(forgets ? master : followed, 'CLIENT', 'KILL', 'TYPE', 'replica');
  }

  /** Makes the masters delete the keys that are past their deadline: SCAN does so for each key that it meets. */
  async expireKeys(databases: number): Promise<void> {
    const commands = Array.from({ length: databases }, (_, i) => [
      ['SELECT', i],
      ['SCAN', 0, 'COUNT', 1_000_000],
    ]).flat();
    for (const { master } of this.shards) await askAll(master, commands);
  }

  /** Waits until the real replicas have everything. */
  async untilReplicated(): Promise<void> {
    for (const { master, replica } of this.shards) {
      await until('the real replica has caught up', async () => {
        const [ahead, behind] = [await infoOf(master), await infoOf(replica)];
        const isLevel = ['master_replid', 'master_repl_offset'].every((name) => ahead[name] === behind[name]);
        return isLevel && behind['master_link_status'] === 'up';
      });
    }
  }

  async finishMove(): Promise<void> {
    const { move } = this;
    if (move === undefined) return;
    await move.steps.finish(this.shards.map(({ master }) => master));
    this.move = undefined;
    await this.moved(move.tag, move.to);
  }

  /** The slot migration of Redis 8.4 or of Valkey 9. Returns false if the program has neither. */
  private async moveAtomically(tag: string, from: Shard, to: Shard): Promise<boolean> {
    const slot = slotOfTag(tag);
    const id = String(await ask(to.master, 'CLUSTER', 'MYID'));
    const isBegun =
      (await ask(from.master, 'CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', id)) === 'OK' ||
      /^[\da-f]{40}$/.test(String(await ask(to.master, 'CLUSTER', 'MIGRATION', 'IMPORT', slot, slot)));
    if (!isBegun) return false;
    await this.moved(tag, to);
    await until('the former owner has dropped the keys', async () => {
      return (await ask(from.master, 'CLUSTER', 'COUNTKEYSINSLOT', slot)) === 0;
    });
    return true;
  }

  private async moved(tag: string, to: Shard): Promise<void> {
    this.replicas.set(tag, to);
    const slot = slotOfTag(tag);
    for (const server of this.servers) {
      await until('all nodes know the new owner of the slot', async () => {
        const ranges = (await ask(server, 'CLUSTER', 'SLOTS')) as [number, number, [string, number]][];
        return ranges.some(([first, last, [, port]]) => slot >= first && slot <= last && port === to.master.port);
      });
    }
  }

  private async startCluster(): Promise<void> {
    const nodes = await Promise.all(Array.from({ length: 6 }, () => this.startNode()));
    const masters = nodes.slice(0, 3);
    await assignSlots(masters);
    await meet(nodes);
    for (const [i, master] of masters.entries()) await this.replicate(master, nodes[3 + i] as ServerProcess);
    for (const tag of TAGS) this.replicas.set(tag, this.shards[Math.floor((3 * slotOfTag(tag)) / SLOT_COUNT)] as Shard);
    await this.untilReplicated();
  }

  private async replicate(master: ServerProcess, replica: ServerProcess): Promise<void> {
    const id = String(await ask(master, 'CLUSTER', 'MYID'));
    assert.equal(await ask(replica, 'CLUSTER', 'REPLICATE', id), 'OK');
    this.shards.push({ master, followed: master, replica });
  }

  private async startNode(): Promise<ServerProcess> {
    const node = await startClusterNode(FLAGS, this.program);
    this.servers.add(node);
    return node;
  }

  private async startServer(master?: At): Promise<ServerProcess> {
    const flags = master === undefined ? FLAGS : [...FLAGS, '--replicaof', '127.0.0.1', String(master.port)];
    const server = await startSource({ flags }, this.program);
    this.servers.add(server);
    return server;
  }

  /** The connection stays open, so that the selected database lasts. */
  private async clientOf(server: At): Promise<RawClient> {
    let client = this.clients.get(server);
    if (client === undefined || client.isClosed) client = await RawClient.connect({ port: server.port });
    this.clients.set(server, client);
    return client;
  }

  private async functionPayload(): Promise<Uint8Array> {
    const client = await RawClient.connect({ port: this.first.master.port, bulk: 'buffer' });
    try {
      return (await client.call('FUNCTION', 'DUMP')) as Uint8Array;
    } finally {
      await client.close();
    }
  }
}

function slotOfTag(tag: string): number {
  return slotOf(Buffer.from(tag), 0, tag.length);
}
