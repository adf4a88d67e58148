/**
 * Rows of the system database that every node of a cluster follows: function libraries, and users of the ACL.
 *
 * ```
 * changed by a client of this node ─▶ read again here, and by every node in reach ─▶ the client is answered
 * a node that was out of reach     ─▶ users: reads them every second; functions: when one is called
 * ```
 *
 * So a change is in force, before its client is answered, at every node that could be reached, and at any other
 * within a second after it is reachable again.
 *
 * Invariant: of two overlapping reads of a row, the result of the one that began first is dropped.
 */

import { EMPTY } from '../../../util/bytes.ts';
import type { Coordinator } from '../../../repl/coordinator/coordinator.ts';
import { SYSTEM_DATABASE } from '../../../keyspace/rows/row-key.ts';
import { QUORUM } from '../../../repl/coordinator/level.ts';
import type { RowReader } from '../../../repl/reads/row-reader.ts';
import { rowNameOf } from '../../../keyspace/rows/row-namer.ts';
import { decodeRowState } from '../../../keyspace/state/row-state.ts';
import { USERS_KEY } from '../../acl/acl-users.ts';
import type { Known, Libraries } from './system-change.ts';
import { decodeCodes, FUNCTIONS_KEY } from '../../scripts/function-libraries.ts';
import type { Server } from '../../server-state.ts';

/** How long, in ms, a node uses functions and users without reading them again. */
const FOLLOW_MS = 1_000;

export class SystemRows {
  /** Makes the reachable nodes read the rows again, and waits for them a short time. */
  rereadElsewhere: (() => Promise<unknown>) | undefined = undefined;
  /** Which change of the libraries this node has followed last, and when; undefined: it has not read them yet. */
  known: Known | undefined = undefined;
  private readonly server: Server;
  private readonly coordinator: Coordinator;
  private readonly reader: RowReader;
  private readonly deadlineMs: () => number;

  constructor(options: {
    server: Server;
    coordinator: Coordinator;
    reader: RowReader;
    /** Deadline of a read that begins now. */
    deadlineMs(): number;
  }) {
    this.server = options.server;
    this.coordinator = options.coordinator;
    this.reader = options.reader;
    this.deadlineMs = () => options.deadlineMs();
  }

  /** A client of this node has changed one of them: settles when the reachable nodes follow it. */
  async changed(): Promise<void> {
    await Promise.all([this.reread(), this.rereadElsewhere?.()]);
  }

  /** Reads them again now. */
  async reread(): Promise<void> {
    const { functions, users } = this.server;
    functions.readAtMs = Number.NEGATIVE_INFINITY;
    users.readAtMs = Number.NEGATIVE_INFINITY;
    await Promise.all([this.followFunctions(), this.followUsers()]);
  }

  /** The libraries as a quorum has them now; undefined: it cannot be read. */
  async libraries(): Promise<Libraries | undefined> {
    const found = await this.valueOf(FUNCTIONS_KEY);
    return found && { codes: decodeCodes(found.value), stamp: found.stamp };
  }

  /** The libraries, at most a second old; unchanged if they cannot be read. */
  followFunctions(): Promise<void> {
    const { functions } = this.server;
    return this.follow(FUNCTIONS_KEY, functions, (value, stamp) => {
      if (stamp !== this.known?.stamp) this.known = { stamp, learnedMs: this.coordinator.nowMs() };
      functions.follow(decodeCodes(value), stamp);
    });
  }

  /** The same for users; also to be called periodically, since permissions may be taken away. */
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

  /** With the stamp of its last change; undefined: it cannot be read. */
  private async valueOf(key: Uint8Array): Promise<{ value: Uint8Array; stamp: number } | undefined> {
    const row = rowNameOf(SYSTEM_DATABASE, key, 0, key.length);
    const read = await this.reader.readLater(row, { level: QUORUM, elements: 'whole', deadlineMs: this.deadlineMs() });
    if (read.kind !== 'done') return undefined;
    const state = read.state === undefined ? undefined : decodeRowState(read.state);
    return { value: state?.value ?? EMPTY, stamp: state?.modified.stamp ?? 0 };
  }
}
