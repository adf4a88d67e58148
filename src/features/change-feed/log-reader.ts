/** Reads the change logs of all members from a place on, and notices if entries after that place have been lost. */

import { stampMs } from '../../env/env.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { MAX_AHEAD_MS, STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { wire } from '../../util/wire.ts';
import { NO_MAJORITY } from './chosen-reads.ts';
import type { ChangeEntry } from './log/change-entry.ts';
import { NEVER } from './log/change-log.ts';
import { CHANGE_LOG, type LogPage, type Scope } from './log-page.ts';
import {
  advance,
  coversAllSlots,
  hasLostEpoch,
  type Pages,
  positionOf,
  progressAtEnd,
  wireProgress,
} from './progress-core.ts';
import type { Roster } from './roster.ts';
import { NO_WITNESS, wireWitnesses, type Witnesses } from './witness.ts';

const OLD_TOPOLOGY = 'TRYAGAIN this node does not have the current topology yet';

/** The scope of a follower. Only with this very object does a reader get the details too. */
export const FOLLOWER_SCOPE: Scope = { prefix: '', firstSlot: 0, lastSlot: SLOT_COUNT - 1 };

export const wireLogPlace = wire.struct({ origin: wire.u32, progress: wireProgress, witnesses: wireWitnesses });
export type LogPlace = ReturnType<typeof wireLogPlace.decode>;

export interface LogReaderDeps {
  readonly server: Pick<Server, 'env'>;
  readonly peers: Peers;
  /** Returns undefined while this node is joining its cluster. */
  roster(): Roster | undefined;
}

export interface LogStep {
  readonly place: LogPlace;
  readonly entries: readonly ChangeEntry[];
  readonly hasMore: boolean;
  readonly pages: Pages;
}

export class LostPlace extends Error {
  /** Whether the place is from another cluster, or from before a restore. */
  readonly isForeign: boolean;

  constructor(isForeign: boolean) {
    super(isForeign ? 'the change logs are those of other data' : 'the change logs no longer have all changes');
    this.isForeign = isForeign;
  }
}

/** Its methods reject with `LostPlace`, or with a `CommandError` after which the place is as good as before. */
export class LogReader {
  private readonly deps: LogReaderDeps;
  private readonly scope: Scope;

  constructor(deps: LogReaderDeps, scope: Scope) {
    this.deps = deps;
    this.scope = scope;
  }

  /** Returns the place at the ends of the logs. */
  async start(): Promise<LogPlace> {
    const roster = this.roster();
    const earliest = (stampMs(this.deps.server.env.clock) - MAX_AHEAD_MS) * STAMPS_PER_MS;
    const ends = await this.read(roster, [], () => NEVER, 0);
    return {
      origin: roster.origins[0],
      progress: progressAtEnd(roster, ends, earliest),
      witnesses: witnessesAfter([], roster, ends),
    };
  }

  /** Returns the present roster, if the logs can be read from this place with it. */
  async rosterFor({ origin, progress, witnesses }: LogPlace): Promise<Roster> {
    const roster = this.roster();
    if (!roster.origins.includes(origin)) throw new LostPlace(true);
    if (roster.epoch >= progress.epoch) return roster;
    const ends = await this.ask(roster, witnesses, () => NEVER, 0);
    throw hasLostEpoch(progress, roster, ends) ? new LostPlace(true) : new CommandError(OLD_TOPOLOGY);
  }

  /** Returns the next entries, about `count` of each log. */
  async next(before: LogPlace, roster: Roster, count: number): Promise<LogStep> {
    const pages = await this.read(roster, before.witnesses, (id) => positionOf(before.progress, id), count);
    const step = advance(before.progress, roster, pages);
    if (step === undefined) throw new LostPlace(false);
    const { progress, entries, hasMore } = step;
    // The progress has counted each rollback as a loss, which must not happen twice.
    const witnesses = before.witnesses?.filter(({ id }) => pages.get(id)?.isRolledBack !== true);
    return { place: { origin: roster.origins[0], progress, witnesses }, entries, hasMore, pages };
  }

  /** Returns witnesses that cover all that has been read so far. */
  async nextWitnesses(before: Witnesses, roster: Roster): Promise<Witnesses> {
    return witnessesAfter(before, roster, await this.read(roster, before, () => NEVER, 0));
  }

  /** Throws a `CommandError` while this node is joining its cluster. */
  roster(): Roster {
    const roster = this.deps.roster();
    if (roster === undefined) throw new CommandError(OLD_TOPOLOGY);
    return roster;
  }

  private async read(...question: Parameters<LogReader['ask']>): Promise<Pages> {
    const pages = await this.ask(...question);
    if (!coversAllSlots(question[0], pages)) throw new CommandError(NO_MAJORITY);
    return pages;
  }

  private async ask(
    roster: Roster,
    witnesses: Witnesses,
    positionAt: (id: MemberId) => number,
    count: number,
  ): Promise<Pages> {
    const { scope } = this;
    const { peers } = this.deps;
    const isForFollower = scope === FOLLOWER_SCOPE || undefined;
    const reachable = new Set([peers.self, ...peers.others()]);
    const pages = new Map<MemberId, LogPage>();
    await Promise.all(
      roster.members
        .filter(({ name }) => reachable.has(name))
        .map(async ({ id, name }) => {
          const witness = witnesses?.find((each) => each.id === id)?.witness ?? NO_WITNESS;
          const request = { scope, after: positionAt(id), count, witness, isForFollower };
          // A follower would lag by a whole timeout if it waited for a paused member.
          const page = await peers.ask(name, CHANGE_LOG, request, { untilLate: isForFollower === true });
          if (page !== undefined && page.epoch >= roster.epoch && page.since !== NEVER) pages.set(id, page);
        }),
    );
    return pages;
  }
}

/** A member that is silent or rolled back keeps its witness, so that a later read of its log checks it. */
function witnessesAfter(before: Witnesses, { members }: Roster, ends: Pages): Witnesses {
  return members.flatMap(({ id }) => {
    const witness = ends.get(id)?.witness ?? before?.find((each) => each.id === id)?.witness;
    return witness === undefined ? [] : [{ id, witness }];
  });
}
