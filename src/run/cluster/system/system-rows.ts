/**
 * Keeps this node's copy of the function libraries and ACL users current. Both are keys of the system database.
 *
 * When a client changes the libraries or the users, this node and every reachable node read them again before the
 * client is answered. A node that was unreachable catches up within a second of becoming reachable: it reads the users
 * every second, unless its neighbours in a large cluster confirm them (modules/system-keys/system-stamps.ts), and the
 * libraries when a function is called.
 *
 * Invariant: if two reads of a key overlap, the result of the one that began first is dropped.
 */

import { EMPTY } from '../../../util/bytes.ts';
import type { Coordinator } from '../../../repl/coordinator/coordinator.ts';
import { SYSTEM_DATABASE } from '../../../keyspace/rows/row-key.ts';
import { QUORUM } from '../../../repl/coordinator/level.ts';
import type { RowReader } from '../../../repl/reads/row-reader.ts';
import { rowNameOf } from '../../../keyspace/rows/row-namer.ts';
import { decodeRowState } from '../../../keyspace/state/row-state.ts';
import { USERS_KEY } from '../../acl/acl-users.ts';
import type { ClusterView } from '../../../cluster/cluster-view.ts';
import type { Known, Libraries } from './system-change.ts';
import { decodeCodes, FUNCTIONS_KEY } from '../../scripts/function-libraries.ts';
import type { Server } from '../../server-state.ts';
import type { Peers } from '../../../cluster/peers.ts';
import { method } from '../../../cluster/rpc.ts';
import { wire } from '../../../cluster/wire.ts';

/** How long, in ms, a node uses functions and users without reading them again. */
const FOLLOW_MS = 1_000;

export const REREAD = method({
  name: 'REREAD',
  number: 27,
  since: '967697f',
  route: 'any → all',
  purpose: 'read the users, functions and indexes again',
  request: wire.nothing,
  answer: wire.nothing,
});

export class SystemRows {
  private readonly peers: Peers;
  /**
   * The timestamp of the newest function libraries that this node has loaded, and when it loaded them. Undefined until
   * the first read.
   */
  known: Known | undefined = undefined;
  private readonly server: Server;
  private readonly view: ClusterView;
  private readonly coordinator: Coordinator;
  private readonly reader: RowReader;
  private readonly deadlineMs: () => number;

  constructor(options: {
    server: Server;
    peers: Peers;
    view: ClusterView;
    coordinator: Coordinator;
    reader: RowReader;
    /** Deadline of a read that begins now. */
    deadlineMs(): number;
  }) {
    this.server = options.server;
    this.peers = options.peers;
    this.view = options.view;
    this.coordinator = options.coordinator;
    this.reader = options.reader;
    this.deadlineMs = () => options.deadlineMs();
  }

  /**
   * Called after a client of this node has changed users or functions. Resolves when the reachable nodes have the
   * change.
   */
  async changed(): Promise<void> {
    await Promise.all([this.reread(), this.rereadElsewhere()]);
  }

  /** Asks the reachable nodes to read users, functions and indexes again, and waits a short time for them. */
  rereadElsewhere(): Promise<unknown> {
    return this.peers.askOthers(REREAD, null);
  }

  /** Reads users and functions again now. */
  async reread(): Promise<void> {
    const { functions, users } = this.server;
    functions.readAtMs = Number.NEGATIVE_INFINITY;
    users.readAtMs = Number.NEGATIVE_INFINITY;
    await Promise.all([this.followFunctions(), this.followUsers()]);
  }

  /** Whether a quorum of the replicas that store the users answers now. */
  async canReadUsers(): Promise<boolean> {
    return (await this.valueOf(USERS_KEY)) !== undefined;
  }

  /** Reads the libraries at quorum. Resolves to undefined if that fails. */
  async libraries(): Promise<Libraries | undefined> {
    const found = await this.valueOf(FUNCTIONS_KEY);
    return found && { codes: decodeCodes(found.value), stamp: found.stamp };
  }

  /** Reloads the libraries if this node's copy is over a second old. Keeps the copy if the read fails. */
  followFunctions(): Promise<void> {
    const { functions } = this.server;
    return this.follow(FUNCTIONS_KEY, functions, (value, stamp) => {
      if (stamp !== this.known?.stamp) this.known = { stamp, learnedMs: this.coordinator.nowMs() };
      functions.follow(decodeCodes(value), stamp);
    });
  }

  /**
   * Reloads the users if the copy is over a second old. Must be called periodically, since permissions can be revoked.
   */
  followUsers(): Promise<void> {
    const { users } = this.server;
    return this.follow(USERS_KEY, users, (value, stamp) => users.follow(value, stamp));
  }

  private async follow(
    key: Uint8Array,
    follower: { readAtMs: number },
    follow: (value: Uint8Array, stamp: number) => void,
  ): Promise<void> {
    const nowMs = this.coordinator.nowMs();
    if (nowMs - follower.readAtMs < FOLLOW_MS) return;
    follower.readAtMs = nowMs;
    const found = await this.valueOf(key);
    if (found !== undefined && follower.readAtMs <= nowMs) follow(found.value, found.stamp);
  }

  /**
   * Reads a key of the system database at quorum. Resolves to its value and the HLC timestamp of its last change, or to
   * undefined if the read fails.
   */
  private async valueOf(key: Uint8Array): Promise<{ value: Uint8Array; stamp: number } | undefined> {
    // A member may ask a node to read again that is still joining.
    if (this.view.topology === undefined) return undefined;
    const row = rowNameOf(SYSTEM_DATABASE, key, 0, key.length);
    const read = await this.reader.readLater(row, { level: QUORUM, elements: 'whole', deadlineMs: this.deadlineMs() });
    if (read.kind !== 'done') return undefined;
    const state = read.state === undefined ? undefined : decodeRowState(read.state);
    return { value: state?.value ?? EMPTY, stamp: state?.modified.stamp ?? 0 };
  }
}
