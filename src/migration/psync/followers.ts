/** Accepts or refuses PSYNC, and keeps the sessions of this node's followers. */

import { CommandError } from '../../commands/errors.ts';
import { formatHostPort, hostIn, type HostPort } from '../../config/cluster-options.ts';
import { mayReadAll } from '../../dispatch/acl/key-access.ts';
import type { Client } from '../../dispatch/client.ts';
import type {
  FollowerControl,
  FollowerCounts,
  FollowerFacts,
  Greeting,
  StreamOffset,
} from '../../dispatch/follower-control.ts';
import { isCommandFailure } from '../../dispatch/command-failure.ts';
import type { TlsIdentity } from '../../env/env.ts';
import type { FeedDeps } from '../../features/change-feed/feed.ts';
import type { Jobs } from '../../util/jobs.ts';
import { type Abilities, abilitiesOf, type Findings, TELLING_COMMANDS } from './abilities.ts';
import { randomName } from './first-copy.ts';
import { probe, type Probed } from './probe.ts';
import type { Checkpoint, FollowerRecord, Records } from './records.ts';
import { commandsFor } from './sent-commands.ts';
import { Session, type SessionStart } from './session.ts';

const TICK_MS = 1_000;

/** A node that stops waits this long for its sessions, which may be waiting for other nodes. */
const ENDING_MS = 2_000;

/** The commands of a server that is Kvorum, and of one that is Redis 7 or newer. */
const OF_KVORUM = 'KV.GET';
const OF_REDIS_7 = 'FCALL';

/** Kvorum 0.3 to 0.5 greet with the very words of this Valkey, but wait for each reply. */
const VERSION_OF_EARLIER_RELEASES = '9.1.0';

const NOT_ALL_KEYS = 'NOPERM a follower needs read access to all keys';
const IS_FOLLOWING = 'NOMASTERLINK this server follows a source itself, and has no followers until it is promoted';
const IS_KVORUM = 'ERR a follower that is Kvorum reads the keys in rounds, which copies the indexes too';
const IS_OLD = 'ERR a follower must be Redis 7.0 or newer, or Valkey';

export interface FollowersDeps {
  readonly feed: FeedDeps;
  readonly records: Records;
  readonly jobs: Jobs;
  /** Resolves to an error if this node may be empty by mistake, so that a copy would only empty the follower. */
  whyNoCopy(): Promise<string | undefined>;
  /** Returns the identity with which this node opens a TLS connection. */
  tls(): TlsIdentity;
}

export class Followers implements FollowerControl {
  readonly counts: FollowerCounts = { copies: 0, resumed: 0, notResumed: 0, sentBytes: 0 };
  private readonly deps: FollowersDeps;
  private readonly sessions = new Map<Client, { readonly session: Session; readonly ended: Promise<void> }>();
  private readonly startedMs: number;

  constructor(deps: FollowersDeps) {
    this.deps = deps;
    this.startedMs = deps.feed.server.env.clock.wallMs();
  }

  list(): FollowerFacts[] {
    return [...this.sessions].flatMap(([{ connection }, { session }]) => (connection.isOpen ? [session.facts] : []));
  }

  async accept(client: Client, greeting: Greeting, from: StreamOffset): Promise<void> {
    const { feed, records } = this.deps;
    const { server } = feed;
    if (!mayReadAll(client, 'psync')) throw new CommandError(NOT_ALL_KEYS);
    const refusal = await this.deps.whyNoCopy();
    if (refusal !== undefined) throw new CommandError(refusal);
    if (server.following.isOn) throw new CommandError(IS_FOLLOWING);
    const address = { host: greeting.host ?? hostIn(client.connection.peer), port: greeting.port ?? 0 };
    if (isKvorum(greeting)) throw new CommandError(IS_KVORUM);
    const findings = await this.findingsAt(address, client);
    const abilities = abilitiesOf(greeting, findings ?? { commands: new Set() });
    const lacking = findings === undefined ? [] : await this.lackingAt(address, client, abilities);
    const record: FollowerRecord = {
      id: randomName(server),
      address: formatHostPort(address),
      // A follower that has got a command back needs a new copy, since it may have rejected it.
      abilities: JSON.stringify(lacking.length === 0 ? abilities : { ...abilities, lacking }),
      seenMs: server.env.clock.wallMs(),
    };
    for (const { session } of this.sessions.values())
      if (session.start.record.id === from.id) session.end('it has connected again');
    const earlier = (await records.all()).find(({ id }) => id === from.id);
    const checkpoint = earlier?.abilities === record.abilities ? this.checkpointFor(from, earlier) : undefined;
    await records.begin(record);
    const takesUnsizedFile = greeting.capabilities.has('eof');
    const isTool = findings === undefined && !greeting.isPipelined;
    this.serve({ client, address, abilities, lacking, takesUnsizedFile, isTool, record, from, checkpoint });
  }

  acknowledge(client: Client, offset: number): void {
    this.sessions.get(client)?.session.acknowledge(offset);
  }

  async isFollower(id: string, address: HostPort): Promise<boolean> {
    // It adopts the id only when it has loaded its copy.
    const isCopying = (record: FollowerRecord): boolean =>
      record.address === formatHostPort(address) && record.finalOffset === undefined;
    return (await this.deps.records.all()).some((record) => record.id === id || isCopying(record));
  }

  /** Resolves when the places of the followers are stored, or that has taken too long. */
  async endAll(reason: string): Promise<void> {
    const all = [...this.sessions.values()];
    for (const { session } of all) session.end(reason);
    if (all.length === 0) return;
    const { timers } = this.deps.feed.server.env;
    await new Promise<unknown>((resolve) => {
      const timer = timers.after(ENDING_MS, () => resolve(undefined));
      void Promise.all(all.map(({ ended }) => ended))
        .then(resolve)
        .finally(() => timer.cancel());
    });
  }

  /** Returns undefined if the follower cannot be asked. */
  private async findingsAt(address: HostPort, client: Client): Promise<Findings | undefined> {
    const probed = await this.ask(address, client, [OF_KVORUM, OF_REDIS_7, ...TELLING_COMMANDS]);
    // A Kvorum at the address of another follower is a proxy's way back here.
    if ('commands' in probed && !probed.commands.has(OF_KVORUM)) {
      if (!probed.commands.has(OF_REDIS_7)) throw new CommandError(IS_OLD);
      return probed;
    }
    this.deps.feed.server.env.log.warn('could not ask a follower which types it has, so it gets none of the modules', {
      follower: formatHostPort(address),
      reason: 'failure' in probed ? probed.failure : 'the server at its address is Kvorum',
    });
    return undefined;
  }

  /** Requires: the server is known to be Redis or Valkey, since another might run FLUSHALL whatever its arguments. */
  private async lackingAt(address: HostPort, client: Client, abilities: Abilities): Promise<string[]> {
    const needed = commandsFor(abilities);
    const probed = await this.ask(address, client, needed);
    const lacking = 'commands' in probed ? needed.filter((name) => !probed.commands.has(name)) : [];
    if (lacking.length > 0) {
      this.deps.feed.server.env.log.warn('a follower lacks commands that it may be sent; check its rename-command', {
        follower: formatHostPort(address),
        commands: lacking.join(' '),
      });
    }
    return lacking;
  }

  private async ask(address: HostPort, { connection }: Client, commands: readonly string[]): Promise<Probed> {
    if (address.port === 0) return { failure: 'it has named no port' };
    const tls = connection.portKind.isTls ? { tls: this.deps.tls() } : {};
    return await probe(this.deps.feed.server.env, { ...address, ...tls }, commands);
  }

  /** Returns undefined if the follower is behind the checkpoint, or may have writes that this server has lost. */
  private checkpointFor({ offset }: StreamOffset, record: FollowerRecord): Checkpoint | undefined {
    const { checkpoint, finalOffset, seenMs } = record;
    if (checkpoint === undefined || offset < checkpoint.offset || offset > (finalOffset ?? Infinity)) return undefined;
    // Without replicas, a disk that was rolled back has a record that looks like the one after a crash.
    const mayBeOutdated = finalOffset === undefined && seenMs < this.startedMs;
    return mayBeOutdated && this.deps.feed.roster()?.isSole !== false ? undefined : checkpoint;
  }

  private serve(start: SessionStart): void {
    const { feed, records, jobs } = this.deps;
    const { client } = start;
    client.isFollower = true;
    client.noteFeeds();
    // A reply would become a part of the stream.
    client.connection.setReplyMode('off');
    jobs.job({ name: 'followers', priority: 'high', isDetached: true }, async (job) => {
      const session = new Session({ feed, records, counts: this.counts }, start, job);
      const ticks = { name: 'follower-records', intervalMs: TICK_MS, isDetached: true, isTransient: isCommandFailure };
      const ticker = jobs.every(ticks, () => session.tick());
      const ended = session.run();
      this.sessions.set(client, { session, ended });
      await ended;
      ticker.cancel();
      this.sessions.delete(client);
    });
  }
}

function isKvorum({ capabilities, version, port, isPipelined }: Greeting): boolean {
  return capabilities.has('kvorum') || (version === VERSION_OF_EARLIER_RELEASES && port !== undefined && !isPipelined);
}
