/**
 * The shared value `followers`, which has a record for each follower. With it a follower resumes at any node. The nodes
 * record the changes of all keys while there is a record, and a record outlives its connection by `repl-backlog-ttl`.
 */

import { changePolicies, policiesOf } from '../../admin/level-commands.ts';
import { CommandError } from '../../commands/errors.ts';
import { enableFeature } from '../../commands/features.ts';
import { throwIfError } from '../../dispatch/own-commands.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import { isCommandFailure } from '../../dispatch/command-failure.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import { FOLLOWERS_POLICY, hasFollowers, withoutFollowers } from '../../schema/policy.ts';
import type { Losses } from './follower-keys.ts';

/** Each follower costs as many reads as there are writes, and a broken connection may leave a record behind. */
const MAX_RECORDS = 32;

const CHECK_MS = 1_000;

/** A node renews the records of its followers much more often than this, unless it has failed. */
const RENEWAL_SLACK_MS = 120_000;

/** A record that has not been renewed for this long is reported, though it is kept for longer. */
const UNRENEWED_MS = 15_000;

/** A follower that has applied `offset` bytes can go on from `place`. */
export interface Checkpoint {
  readonly offset: number;
  /** A `LogPlace`, in base64. */
  readonly place: string;
  readonly flushDigest: number;
  readonly losses: Losses;
  /** The commands that it was sent although it lacks them. Release 0.6 does not store them. */
  readonly rejected?: readonly string[];
}

export interface FollowerRecord {
  /** The replication id. */
  readonly id: string;
  readonly address: string;
  /** The follower's `Abilities` and the commands that it lacks, as JSON. */
  readonly abilities: string;
  readonly seenMs: number;
  /** It is missing while the first copy is being read. */
  readonly checkpoint?: Checkpoint;
  /** The last offset that was sent. It is missing while the follower is connected, and if its node has failed. */
  readonly finalOffset?: number;
}

/** Its methods reject with a `CommandError` or an error of the engine. */
export class Records {
  private readonly server: Server;
  private readonly jobs: Kernel['jobs'];
  private readonly value: SharedValue<readonly FollowerRecord[]>;
  private hasJob = false;

  constructor({ server, shared, jobs }: Pick<Kernel, 'server' | 'shared' | 'jobs'>) {
    this.server = server;
    this.jobs = jobs;
    this.value = shared.json<readonly FollowerRecord[]>('followers', [], { isPolled: () => false, isAnnounced: false });
    server.keyspace.linkedKeys.onPolicies.listen(() => this.watch());
    this.watch();
  }

  get isRecording(): boolean {
    return hasFollowers(policiesOf(this.server));
  }

  async all(): Promise<readonly FollowerRecord[]> {
    return this.isRecording ? await this.value.read() : [];
  }

  /** Returns the addresses of the followers that are connected to no node, as of the last check. Tools have no port. */
  gone(): string[] {
    const records = this.isRecording ? (this.value.known ?? []).filter((record) => !this.hasExpired(record)) : [];
    const nowMs = this.server.env.clock.wallMs();
    const connected = records.filter(
      ({ finalOffset, seenMs }) => finalOffset === undefined && nowMs - seenMs < UNRENEWED_MS,
    );
    return [...new Set(records.map(({ address }) => address))].filter(
      (address) => !address.endsWith(':0') && !connected.some((record) => record.address === address),
    );
  }

  /** Stores the first record of a connection, and makes the nodes record all changes. */
  async begin(record: FollowerRecord): Promise<void> {
    // A large key reaches a node that does not store it as a stream, which came with `string-pieces`.
    for (const feature of ['followers', 'change-feed', 'string-pieces'] as const)
      await enableFeature(this.server.keyspace.features, feature);
    await this.value.change((records) => {
      const others = records.filter((each) => each.id !== record.id && !this.hasExpired(each));
      if (others.length < MAX_RECORDS) return [...others, record];
      const gone = others.filter((each) => this.goneSinceMs(each) <= record.seenMs);
      const spare = gone.find(({ checkpoint }) => checkpoint === undefined) ?? gone[0];
      if (spare === undefined) throw new CommandError(`ERR a cluster can have at most ${MAX_RECORDS} followers`);
      return [...others.filter((each) => each !== spare), record];
    });
    if (!this.isRecording)
      throwIfError(await changePolicies(this.server, (before) => [...withoutFollowers(before), FOLLOWERS_POLICY]));
  }

  /** Replaces the record with the same id, unless that is gone, and removes the one with the id `obsolete`. */
  async renew(record: FollowerRecord, obsolete: string | undefined): Promise<void> {
    await this.value.change((records) =>
      records.flatMap((each) => (each.id === obsolete ? [] : [each.id === record.id ? record : each])),
    );
  }

  private goneSinceMs({ seenMs, finalOffset }: FollowerRecord): number {
    return seenMs + (finalOffset === undefined ? RENEWAL_SLACK_MS : 0);
  }

  private hasExpired(record: FollowerRecord): boolean {
    const keptMs = this.server.config.get('repl-backlog-ttl') * 1000 || Infinity;
    return this.goneSinceMs(record) + keptMs < this.server.env.clock.wallMs();
  }

  /** Ends the recording when the last record has expired. A follower that loses this race makes a new copy. */
  private watch(): void {
    if (this.hasJob || !hasFollowers(this.server.keyspace.linkedKeys.policies)) return;
    this.hasJob = true;
    this.jobs.job({ name: 'follower-records', isDetached: true, isTransient: isCommandFailure }, async ({ sleep }) => {
      let expiredMs = 0;
      do {
        await sleep(CHECK_MS);
        const records = (await this.value.refresh()) ? this.value.known : undefined;
        expiredMs = records?.every((record) => this.hasExpired(record)) === true ? expiredMs + CHECK_MS : 0;
        // A step of the time makes the record of a connected follower look old, until its node renews it.
        const mayBeConnected = records?.some(({ finalOffset }) => finalOffset === undefined) === true;
        if (expiredMs > (mayBeConnected ? UNRENEWED_MS : 0)) await this.stopRecording();
      } while (this.isRecording);
      this.hasJob = false;
    });
  }

  private async stopRecording(): Promise<void> {
    const left = await this.value.change((records) => records.filter((record) => !this.hasExpired(record)));
    if (left.length > 0 || !this.isRecording) return;
    throwIfError(await changePolicies(this.server, withoutFollowers));
    this.server.env.log.info(
      'no follower has been connected for repl-backlog-ttl; changes are no longer kept for them',
    );
  }
}
