/**
 * `kvorum backup --continuous`. Each round pulls from all nodes, commits, and tells the nodes what is stored. A node that
 * does not answer delays one round, and joins a later one.
 */

import { messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { CUT_MS } from '../../keyspace/rows/cut-mark.ts';
import { maxOf } from '../../util/arrays.ts';
import { addressIn } from '../address.ts';
import { inTime, type Login } from '../ask-server.ts';
import { NodeError } from '../backup/node-connection.ts';
import { membersIn } from '../status/node-facts.ts';
import type { ArchiveWriter } from './archive-writer.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import type { Catalog } from './catalog.ts';
import type { Checker } from './checker.ts';
import { gapsOf, unreadReplicas } from './coverage.ts';
import { Follower } from './follower.ts';
import { cutText, gapText } from './show-archive.ts';

const ROUND_MS = 1_000;
const BASE_INTERVAL_MS = 86_400_000;

/** After a signal, no round begins later than this. Kubernetes allows 30 seconds by default. */
const STOP_MS = 20_000;

/** A larger lag is reported. */
const BEHIND_MS = 30_000;

/** How often the nodes record the archive as their last backup, which is a durable write and an event. */
const RECORD_INTERVAL_MS = 3_600_000;

export interface ArchiverOptions {
  readonly parts: ArchiverParts;
  readonly writer: ArchiveWriter;
  readonly checker: Checker;
  /** The name under which the nodes know this process. */
  readonly name: string;
  readonly login: Login;
  readonly keepMs: number | undefined;
  readonly rate: number;
}

export class Archiver {
  private readonly options: ArchiverOptions;
  /** By address. */
  private readonly followers = new Map<string, Follower>();
  private readonly pulls = new Map<Follower, Promise<void>>();
  /** Why the last pull has failed. */
  private readonly problems = new Map<Follower, unknown>();
  private reportedGaps = new Set<number>();
  private hasMore = false;
  /** Pruning and copying exclude each other, so one commit without a copy lies between two renewed bases. */
  private couldPrune = false;
  private isBehind = false;
  /** The last cut that an earlier archiver has stored. */
  private readonly inheritedCut: number;
  /** The first cut of the window that was announced last, until that window breaks off. */
  private announcedCut: number | undefined = undefined;
  /** The former members that have been tried, by identity. */
  private readonly sought = new Set<string>();
  /** The members and the number of placements at the last search for them. */
  private soughtAmong = '';
  private reports: Promise<unknown> = Promise.resolve();
  private recordedMs = 0;
  private rounds = 0;

  constructor(options: ArchiverOptions) {
    this.options = options;
    this.inheritedCut = options.writer.catalog.newestCut;
  }

  /** Runs until the signal is aborted. Rejects if no node accepts this archiver, or another one has taken over. */
  async run(addresses: readonly string[]): Promise<void> {
    const { parts, writer, checker } = this.options;
    const { clock, timers } = parts.env;
    try {
      await checker.check();
      this.follow(addresses);
      await this.begin();
      while (!parts.signal.aborted) {
        const startMs = monotonicMs(clock);
        await this.round(this.options.keepMs);
        checker.beginIfDue();
        void this.discover();
        await sleep(timers, this.hasMore ? 0 : Math.max(0, startMs + ROUND_MS - monotonicMs(clock)));
      }
      await this.finish();
    } finally {
      for (const follower of this.followers.values()) follower.close();
      for (const { copying } of this.followers.values()) await copying;
      await Promise.all([checker.checking, writer.sweeper.close()]);
    }
  }

  private async begin(): Promise<void> {
    const followers = [...this.followers.values()];
    do await this.pullAll();
    while (this.pulls.size > 0 && this.answering.length === 0);
    if (followers.every((each) => this.problems.has(each))) throw this.problems.values().next().value;
  }

  private get answering(): Follower[] {
    return [...this.followers.values()].filter((each) => each.node !== undefined && !this.pulls.has(each));
  }

  private get isAnyCopying(): boolean {
    return [...this.followers.values()].some(({ copying }) => copying !== undefined);
  }

  private async round(keepMs: number | undefined): Promise<void> {
    const { writer, checker } = this.options;
    this.rounds++;
    this.hasMore = false;
    await this.pullAll();
    this.couldPrune = !this.isAnyCopying && checker.checking === undefined;
    this.report(await writer.commit(this.couldPrune ? keepMs : undefined));
  }

  /** Archives what was written before the signal. That is in the cut after the newest mark, once all WAL is read. */
  private async finish(): Promise<void> {
    const { parts, writer } = this.options;
    const { clock, timers } = parts.env;
    const deadlineMs = monotonicMs(clock) + STOP_MS;
    const hasTime = (): boolean => monotonicMs(clock) < deadlineMs;
    const signalCut = Math.floor(clock.wallMs() / CUT_MS);
    do await this.round(undefined);
    while (this.hasMore && hasTime());
    const wanted = 1 + maxOf(this.readCuts, signalCut);
    const lastCut = (): number => writer.stored.catalog.windows.at(-1)?.to ?? 0;
    const mayAdvance = (): boolean =>
      [...this.pulls.keys()].some((each) => !this.problems.has(each)) || this.readCuts.some((cut) => cut < wanted);
    while (lastCut() < wanted && mayAdvance() && hasTime()) {
      await sleep(timers, CUT_MS);
      await this.round(undefined);
    }
    await inTime(timers, ROUND_MS, () => this.reports).catch(() => undefined);
    const reach =
      lastCut() === 0 ? 'the archive cannot restore any moment' : `the archive ends at ${cutText(lastCut())}`;
    parts.print(lastCut() < wanted ? `THE LAST WRITES ARE NOT ARCHIVED: ${reach}` : reach);
  }

  /** The last stored mark of each node that answers. */
  private get readCuts(): number[] {
    const nodes = new Set(this.answering.map(({ node }) => node));
    const { tracks } = this.options.writer.stored.catalog;
    return tracks.flatMap(({ node, position, mark }) =>
      nodes.has(node) && position !== undefined ? (mark?.cut ?? 0) : [],
    );
  }

  private async pullAll(): Promise<void> {
    const idle = [...this.followers.values()].filter((each) => !this.pulls.has(each));
    for (const each of idle) this.pulls.set(each, this.pull(each));
    const healthy = idle.filter((each) => !this.problems.has(each));
    const awaited = [...this.pulls].flatMap(([each, pull]) =>
      healthy.length === 0 || healthy.includes(each) ? pull : [],
    );
    await inTime(this.options.parts.env.timers, ROUND_MS, () => Promise.all(awaited)).catch(() => undefined);
    for (const problem of this.problems.values())
      if (problem instanceof NodeError && problem.message.includes('an archiver is already running')) throw problem;
  }

  private async pull(follower: Follower): Promise<void> {
    const { print, signal } = this.options.parts;
    try {
      if (await follower.pull()) this.hasMore = true;
      if (this.problems.delete(follower)) print(`${follower.connection.address} is archived again`);
    } catch (error) {
      if (!signal.aborted && messageOf(this.problems.get(follower)) !== messageOf(error))
        print(`cannot archive ${messageOf(error)}`);
      this.problems.set(follower, error);
    } finally {
      this.pulls.delete(follower);
    }
  }

  /** The nodes are asked in turn, because any of them may be cut off from the others. */
  private async discover(): Promise<void> {
    const { writer, login, parts } = this.options;
    const { answering } = this;
    const asked = answering[this.rounds % answering.length];
    if (asked === undefined || writer.catalog.cluster === '') return;
    const members = membersIn(await asked.connection.call('KV.MEMBERS').catch(() => ''), login.tls !== undefined);
    if (members.length === 0 || parts.signal.aborted) return;
    this.follow([...members.map(({ address }) => address), ...this.formerMembers(members.map(({ id }) => id))]);
  }

  /** Returns the addresses of former members whose WAL the archive lacks, each only once. */
  private formerMembers(members: readonly string[]): string[] {
    const { catalog, settings } = this.options.writer;
    const among = `${members.toSorted().join()} ${settings.placements.size}`;
    if (among === this.soughtAmong) return [];
    this.soughtAmong = among;
    const unread = [...unreadReplicas(catalog, settings.placements)];
    const former = unread.filter(([node]) => !members.includes(node) && !this.sought.has(node));
    for (const [node] of former) this.sought.add(node);
    return former.map(([, address]) => address);
  }

  /** A former member is followed for as long as it answers, since the archive may still lack a part of its WAL. */
  private follow(addresses: readonly string[]): void {
    const baseIntervalMs = Math.min(BASE_INTERVAL_MS, this.options.keepMs ?? Infinity);
    const mayRenewBase = (): boolean => this.couldPrune && !this.isAnyCopying;
    for (const address of addresses.filter((each) => !this.followers.has(each)))
      this.followers.set(
        address,
        new Follower({ ...this.options, at: addressIn(address), baseIntervalMs, mayRenewBase }),
      );
    for (const [address, follower] of this.followers) {
      if (addresses.includes(address) || follower.copying !== undefined || !this.problems.delete(follower)) continue;
      follower.close();
      this.followers.delete(address);
    }
  }

  private report(stored: Catalog): void {
    const { env, print } = this.options.parts;
    this.reports = Promise.all(this.answering.map((follower) => follower.report(stored)));
    const gaps = gapsOf(stored);
    for (const gap of gaps) if (!this.reportedGaps.has(gap.to)) print(gapText(gap));
    this.reportedGaps = new Set(gaps.map(({ to }) => to));
    const last = stored.windows.at(-1);
    if (last?.to !== stored.newestCut) this.announcedCut = undefined;
    if (last === undefined) return;
    const lastMs = last.to * CUT_MS;
    const isBehind = env.clock.wallMs() - lastMs > BEHIND_MS;
    if (isBehind && !this.isBehind) print(`THE ARCHIVE IS BEHIND: nothing after ${cutText(last.to)} can be restored`);
    this.isBehind = isBehind;
    if (isBehind) this.announcedCut = undefined;
    else if (last.to === stored.newestCut && last.to > this.inheritedCut) this.announce(last.from, stored.horizon);
    if (lastMs - this.recordedMs < RECORD_INTERVAL_MS) return;
    this.recordedMs = lastMs;
    for (const { connection } of this.answering)
      connection.call('KV.BACKUP', 'DONE', String(lastMs)).catch(() => undefined);
  }

  /** A window that only pruning has shortened is not news. */
  private announce(from: number, horizon: number): void {
    if (this.announcedCut === undefined || from !== Math.max(this.announcedCut, horizon))
      this.options.parts.print(`archiving; every moment since ${cutText(from)} can be restored`);
    this.announcedCut = from;
  }
}
