/**
 * Determines the consistency level of a command, and applies the policies of key prefixes (docs/consistency.md).
 *
 * The level comes from the first of the following that is set: KV.WITH, KV.LEVEL, READONLY (for reads), the policy with
 * the longest prefix of the key, and the option `default-level`.
 */

import { must } from '../../util/assert.ts';
import { latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { isOnlyAdditive, type Policy, policyOf } from '../../schema/policy.ts';
import { TOO_FEW_VOTERS } from '../../repl/topology/topology-register.ts';
import type { Config } from '../../config/config.ts';
import {
  type Level,
  levelNamed,
  levelOfPolicy,
  levelText,
  ONE,
  replicasAskedFor,
  QUORUM,
} from '../../repl/coordinator/level.ts';
import type { LevelRunner } from '../../repl/eventual/level-runner.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { Client } from '../client.ts';
import { NOT_JOINED, tooManyReplicas } from '../../commands/errors-cluster.ts';
import { ErrorReply, OK, type Reply } from '../../commands/reply.ts';
import type { RowPolicies } from '../../keyspace/state/row-policies.ts';
import type { Version } from '../../keyspace/versions/version.ts';

const NO_POLICIES: readonly Policy[] = [];

/** Changes the policies in the topology document. Rejects with an error that can be shown to an operator. */
export type ChangePolicies = (
  change: (before: readonly Policy[]) => readonly Policy[],
  deadlineMs: number,
) => Promise<unknown>;

/** Returns the level of a write of this key if that level needs more replicas than a majority, else undefined. */
export type Beyond = (row: RowName) => Level | undefined;

export const NOTHING_BEYOND: Beyond = () => undefined;

export class ClusterLevels implements RowPolicies {
  /** The level of commands for which neither the client nor a policy chooses one. */
  defaultLevel: Level = QUORUM;
  readonly runs: LevelRunner;
  private readonly view: ClusterView;
  private readonly putPolicies: ChangePolicies;
  /** The policies from which `anyShapes` was computed. */
  private followed: readonly Policy[] = NO_POLICIES;
  private anyShapes = false;
  private filtered = { from: NO_POLICIES, kept: NO_POLICIES };

  constructor(options: { view: ClusterView; runs: LevelRunner; config: Config; changePolicies: ChangePolicies }) {
    this.view = options.view;
    this.runs = options.runs;
    this.putPolicies = options.changePolicies;
    options.config.follow('default-level', (name) => {
      this.defaultLevel = must(levelNamed(name), `the level ${name} has a meaning in level.ts`);
    });
  }

  get policies(): readonly Policy[] {
    return this.view.topology?.policies ?? NO_POLICIES;
  }

  /** The policies that can change how a key is read or written. */
  private get deciding(): readonly Policy[] {
    const { policies } = this;
    if (policies !== this.filtered.from)
      this.filtered = { from: policies, kept: policies.filter((each) => !isOnlyAdditive(each)) };
    return this.filtered.kept;
  }

  levelOf(client: Client, row: RowName, isRead: boolean): Level {
    const { cluster } = client;
    return this.used(cluster, cluster.named ?? (isRead && client.readonly ? ONE : this.levelOfKey(row)));
  }

  /** Returns a function that gives the level at which the client's current command reads each key. */
  ofReads({ cluster, readonly }: Client): (row: RowName) => Level {
    const named = cluster.named ?? (readonly ? ONE : undefined);
    return (row) => this.used(cluster, named ?? this.levelOfKey(row));
  }

  /** Whether the client has chosen or used a level at which a node may serve it without a majority, or does so for `row`. */
  isWeakFor({ cluster, readonly }: Client, row?: RowName): boolean {
    const level = cluster.named ?? (row === undefined ? this.defaultLevel : this.levelOfKey(row));
    return cluster.hasUsedWeakLevel || readonly || this.isWeak(level);
  }

  private used(cluster: Client['cluster'], level: Level): Level {
    if (level !== QUORUM && this.isWeak(level)) cluster.hasUsedWeakLevel = true;
    return level;
  }

  private isWeak({ writeNeeds, r = 0 }: Level): boolean {
    const replicas = this.view.topology?.replicas ?? 1;
    return writeNeeds(replicas) === 'fewer' || (r > 0 && 2 * r <= replicas);
  }

  /** Returns the level of the policy with the longest prefix of the key, or else the server's default. */
  private levelOfKey(row: RowName): Level {
    const policies = this.deciding;
    if (policies.length === 0) return this.defaultLevel;
    return levelOfPolicy(policyOf(policies, keyTextOf(row))) ?? this.defaultLevel;
  }

  /** Returns an error text if the level asks for more replicas than the key has. */
  levelErrorFor(level: Level, row: RowName): string | undefined {
    const wanted = replicasAskedFor(level);
    if (wanted === 0) return undefined;
    const replicas = this.replicasOf(row);
    return wanted > replicas ? tooManyReplicas(levelText(level), replicas) : undefined;
  }

  /** Whether the client, all policies and the server's default use the level `quorum`. */
  isAlwaysQuorum({ cluster: { named } }: Client): boolean {
    const isQuorum = (level: Level | undefined): boolean => level === undefined || level === QUORUM;
    return (
      isQuorum(named) && isQuorum(this.defaultLevel) && this.policies.every((each) => isQuorum(levelOfPolicy(each)))
    );
  }

  /** Whether the client's command runs at `quorum` on any key, and no policy changes what a write stores. */
  isPlainFor(client: Client): boolean {
    return this.isAlwaysQuorum(client) && this.storesAsWritten;
  }

  /** Whether the key's only replica meets the client's level by itself, and stores one value for the key. */
  isPlainAtSoleReplica(client: Client, row: RowName, isRead: boolean): boolean {
    const level = this.levelOf(client, row, isRead);
    // A session may have seen versions that this node's clock and copy have yet to reach.
    return level.name !== 'session' && replicasAskedFor(level) <= 1 && !this.keepsSiblings(row);
  }

  /** Whether no policy changes what a write stores. */
  get storesAsWritten(): boolean {
    return this.policies.every(({ ttlMs, conflict }) => ttlMs === undefined && conflict !== 'siblings');
  }

  /** Whether the client's current command may run at a level that names a number of replicas. */
  countsReplicas({ cluster: { named } }: Client): boolean {
    if (named !== undefined) return replicasAskedFor(named) > 0;
    return this.deciding.length > 0 || replicasAskedFor(this.defaultLevel) > 0;
  }

  /**
   * Returns a function that gives a key's write level if that level needs more than a majority, else undefined. The
   * function uses the client's level as it is now, even if the client changes it later.
   */
  beyondOf(client: Client): Beyond {
    const { named } = client.cluster;
    return (row) => {
      const level = named ?? this.levelOfKey(row);
      return level !== QUORUM && this.isAbove(level, row) ? level : undefined;
    };
  }

  /** Whether a write at this level needs fewer replicas than a majority. */
  isBelow(level: Level, row: RowName): boolean {
    return level.writeNeeds(this.replicasOf(row)) === 'fewer';
  }

  /** Whether a write at this level needs more replicas than a majority. */
  isAbove(level: Level, row: RowName): boolean {
    return level.writeNeeds(this.replicasOf(row)) === 'more';
  }

  /** Whether the key's policy keeps the values of concurrent writes side by side (siblings, as in Dynamo). */
  keepsSiblings(row: RowName): boolean {
    const policies = this.deciding;
    return policies.length > 0 && policyOf(policies, keyTextOf(row))?.conflict === 'siblings';
  }

  get shapesWrites(): boolean {
    const { policies } = this;
    if (policies !== this.followed) {
      this.followed = policies;
      this.anyShapes = policies.some(({ ttlMs, conflict }) => ttlMs !== undefined || conflict === 'siblings');
    }
    return this.anyShapes;
  }

  ttlMsOf(row: RowName): number {
    return policyOf(this.policies, keyTextOf(row))?.ttlMs ?? 0;
  }

  dotOf(row: RowName): Version | undefined {
    return this.shapesWrites && this.keepsSiblings(row) ? this.runs.newVersion() : undefined;
  }

  /** Changes the policies (KV.POLICY) and returns the reply. */
  async changePolicies(change: (before: readonly Policy[]) => readonly Policy[], deadlineMs: number): Promise<Reply> {
    if (this.view.topology === undefined) return new ErrorReply(NOT_JOINED);
    try {
      await this.putPolicies(change, deadlineMs);
      return OK;
    } catch (thrown) {
      const reason = thrown instanceof Error ? thrown.message : 'unknown';
      const outcome = reason === TOO_FEW_VOTERS ? 'may or may not have been' : 'were not';
      return new ErrorReply(`ERR the policies ${outcome} changed: ${reason}`);
    }
  }

  private replicasOf(row: RowName): number {
    return this.view.replicas(slotOfRow(row)).current.length;
  }
}

function keyTextOf(row: RowName): string {
  return latin1(keyOfHead(Buffer.from(row, 'latin1')));
}
