/**
 * The two ways in which a client's write of a linked key can depend on other centres. At the level `each-quorum` its
 * reply waits until every peer has it. With `link-max-lag` it is refused while a peer is too far behind.
 */

import { retryMs } from '../background/retry.ts';
import { policyOf } from '../schema/policy.ts';
import type { Args } from '../commands/args.ts';
import { isWrite } from '../commands/command.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import { monotonicMs, sleep, type Timer } from '../env/env.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { headKey } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { Confirmation, LinkedWrites } from '../dispatch/link-control.ts';
import { queuedKeys } from '../dispatch/transaction.ts';
import { latin1 } from '../util/bytes.ts';
import { peerOf } from './centre-record.ts';
import type { LinkDeps } from './link-deps.ts';
import type { PeerLink } from './peer-link.ts';

const EACH = 'each-quorum';

/** The keys of one command that are sent to a peer at a time. */
const SENT_AT_ONCE = 32;

const UNKNOWN_PEERS = 'TRYAGAIN this node has not read its links yet; nothing was changed';

export class WriteRules implements LinkedWrites {
  private readonly deps: LinkDeps;
  private readonly peers: ReadonlyMap<CentreId, PeerLink>;
  private tooFarBehind: ErrorReply | undefined = undefined;

  constructor(deps: LinkDeps, peers: ReadonlyMap<CentreId, PeerLink>) {
    this.deps = deps;
    this.peers = peers;
  }

  /** To be called periodically. */
  checkLag(): void {
    const limitMs = this.deps.server.config.get('link-max-lag');
    const behind = limitMs === 0 ? undefined : [...this.peers].find(([, { sender }]) => sender.lagMs > limitMs);
    const text = behind && `the centre ${this.nameOf(behind[0])} is more than link-max-lag behind; nothing was changed`;
    this.tooFarBehind = text === undefined ? undefined : new ErrorReply(`NOREPLICAS ${text}`);
  }

  check(client: Client, command: AnyCommand, args: Args): ErrorReply | Confirmation | undefined {
    if (this.tooFarBehind === undefined && !this.mayBeAtEach(client)) return undefined;
    const writes = command.runs === 'queue' ? client.queue?.some((each) => isWrite(each.command)) : isWrite(command);
    if (writes !== true) return undefined;
    const { keyspace } = this.deps.server;
    const awaited: RowName[] = [];
    for (const key of queuedKeys(client, command, args)) {
      const head = headKey(keyspace.physicalDatabase(client.database), key);
      if (!keyspace.linkedKeys.covers(head, head.length)) continue;
      if (this.tooFarBehind !== undefined) return this.tooFarBehind;
      if (this.levelOf(client, key) === EACH) awaited.push(latin1(head));
    }
    if (awaited.length === 0) return undefined;
    return this.obstacle() ?? (this.peers.size === 0 ? undefined : (written) => this.confirm(written, awaited));
  }

  private mayBeAtEach({ cluster: { named } }: Client): boolean {
    const { config, keyspace } = this.deps.server;
    if (named !== undefined) return named.name === EACH;
    return config.get('default-level') === EACH || keyspace.linkedKeys.policies.some(({ level }) => level === EACH);
  }

  private levelOf({ cluster: { named } }: Client, key: Uint8Array): string {
    const { config, keyspace } = this.deps.server;
    return named?.name ?? policyOf(keyspace.linkedKeys.policies, latin1(key))?.level ?? config.get('default-level');
  }

  private obstacle(): ErrorReply | undefined {
    const { records, server } = this.deps;
    if (records.known === undefined && server.keyspace.features.isOn('linked')) return new ErrorReply(UNKNOWN_PEERS);
    for (const [id, { connection }] of this.peers) {
      if (connection.state === 'up') continue;
      return new ErrorReply(`NOQUORUM the link to ${this.nameOf(id)} is ${connection.state}; nothing was changed`);
    }
    return undefined;
  }

  private async confirm(written: Promise<Reply>, rows: readonly RowName[]): Promise<Reply> {
    const { env, config } = this.deps.server;
    const timeoutMs = config.get('request-timeout');
    const untilMs = monotonicMs(env.clock) + timeoutMs;
    const reply = await written;
    if (reply instanceof ErrorReply) return reply;
    const waiting = new Set(this.peers.keys());
    const isInTime = (): boolean => monotonicMs(env.clock) < untilMs;
    const sent = [...this.peers].map(async ([id, link]) => {
      if (await this.sendAll(link, rows, isInTime)) waiting.delete(id);
    });
    let timer: Timer | undefined;
    const timeout = new Promise<void>((resolve) => (timer = env.timers.after(timeoutMs, resolve)));
    await Promise.race([Promise.all(sent), timeout]);
    timer?.cancel();
    if (waiting.size === 0) return reply;
    const names = [...waiting].map((id) => this.nameOf(id)).join(', ');
    return new ErrorReply(`UNCERTAIN the change was made in this centre, but ${names} did not confirm it in time`);
  }

  private async sendAll({ sender }: PeerLink, rows: readonly RowName[], isInTime: () => boolean): Promise<boolean> {
    const left = [...rows];
    while (left.length > 0 && isInTime()) {
      const some = left.splice(-SENT_AT_ONCE);
      const areSent = await Promise.all(some.map((row) => sender.sendNow(row)));
      for (const [i, row] of some.entries()) if (areSent[i] === false) left.push(row);
      if (areSent.includes(false)) await sleep(this.deps.server.env.timers, retryMs.STEP);
    }
    return left.length === 0;
  }

  private nameOf(id: CentreId): string {
    const { known } = this.deps.records;
    return (known && peerOf(known, id)?.name) ?? 'a forgotten centre';
  }
}
