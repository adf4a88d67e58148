/**
 * Wrong protocols: the product's rules with one part broken, which the checkers must catch. Nothing of this is in the
 * product; a mutant replaces a part of `Rules` or overrides a decision of a core.
 */

import { MoveCore } from '../../../src/repl/moves/move-core.ts';
import { Acceptor, type AcceptVerdict } from '../../../src/repl/register/acceptor.ts';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import type { PromiseTable } from '../../../src/repl/register/promise-table.ts';
import { ReadCore, type ReadWork } from '../../../src/repl/register/read-core.ts';
import type { Attempt, RowWork } from '../../../src/repl/register/register-attempt.ts';
import { RegisterCore } from '../../../src/repl/register/register-core.ts';
import type { Held } from '../../../src/repl/register/register-deps.ts';
import { compareVersions, equalVersions, ZERO_VERSION, type Version } from '../../../src/keyspace/versions/version.ts';
import type { Change } from './operation.ts';
import { productRules, type Rules } from './rules.ts';

/** Copies what only one replica has to whoever lacks it. */
class CopiesMinority extends MoveCore {
  protected override isChosen(): boolean {
    return true;
  }
}

/** An acceptor whose parts a mutant can reach. */
class OpenAcceptor extends Acceptor {
  protected readonly table: PromiseTable;
  constructor(options: ConstructorParameters<typeof Acceptor>[0]) {
    super(options);
    this.table = options.promises;
  }
}

/** Takes every ACCEPT that is newer than what it holds, whatever it has promised. */
class AcceptsPastPromises extends OpenAcceptor {
  override accept(row: RowName, ballot: Version, next: Version, held: Version): AcceptVerdict {
    if (equalVersions(ballot, held)) return { kind: 'repeat' };
    if (compareVersions(ballot, held) <= 0) return { kind: 'conflict', max: held, held };
    this.table.raise(row, next);
    return { kind: 'apply' };
  }
}

/** Answers OK and keeps nothing when it holds something newer. */
class AcknowledgesWhatItDrops extends OpenAcceptor {
  override accept(row: RowName, ballot: Version, next: Version, held: Version): AcceptVerdict {
    const verdict = super.accept(row, ballot, next, held);
    return verdict.kind === 'conflict' ? { kind: 'repeat' } : verdict;
  }
}

/** A repeated ACCEPT does not raise the promise. */
class RepetitionKeepsPromise extends OpenAcceptor {
  override accept(row: RowName, ballot: Version, next: Version, held: Version): AcceptVerdict {
    return equalVersions(ballot, held) ? { kind: 'repeat' } : super.accept(row, ballot, next, held);
  }
}

/** Promises a ballot though it has promised a higher one. */
class PromisesBackwards extends OpenAcceptor {
  override prepare(row: RowName, ballot: Version, held: Version): ReturnType<Acceptor['prepare']> {
    if (compareVersions(ballot, held) <= 0) return { kind: 'conflict', max: held, held };
    this.table.raise(row, ballot);
    return { kind: 'promise' };
  }

  override accept(row: RowName, ballot: Version, next: Version, held: Version): AcceptVerdict {
    if (compareVersions(ballot, held) > 0) {
      this.table.raise(row, next);
      return { kind: 'apply' };
    }
    return super.accept(row, ballot, next, held);
  }
}

/** Makes no promise of the next ballot along with an ACCEPT. */
class ForgetsNextBallot extends OpenAcceptor {
  override accept(row: RowName, ballot: Version, _next: Version, held: Version): AcceptVerdict {
    return super.accept(row, ballot, ballot, held);
  }
}

/** Applies changes to whatever it holds. */
class AppliesToAnyBase extends OpenAcceptor {
  protected override hasBase(): boolean {
    return true;
  }
}

/** Says that it has taken changes of a base that it does not hold. */
class AcceptsWhatItNeeds extends OpenAcceptor {
  override accept(...request: Parameters<Acceptor['accept']>): AcceptVerdict {
    const verdict = super.accept(...request);
    return verdict.kind === 'need' ? { kind: 'repeat' } : verdict;
  }
}

class OpenRegister extends RegisterCore<number, Change, number> {}

/** Runs a change again although somebody may have taken what was proposed. */
class RetriesUncertain extends OpenRegister {
  protected override leftNoTrace(attempt: Attempt<number, number>): boolean {
    return attempt.yes === 0;
  }
}

/** Runs a change again whenever no majority took it. */
class RetriesAlways extends OpenRegister {
  protected override leftNoTrace(): boolean {
    return true;
  }
}

/** Puts the ballot of a failed ACCEPT back for the next change. */
class ReusesBallot extends OpenRegister {
  protected override abandon(work: RowWork<number, Change, number>, attempt: Attempt<number, number>): void {
    const { ballot, held, replicas } = attempt;
    const version = held?.version ?? ZERO_VERSION;
    this.ballots.put(work.row, { ballot, version, replicas, sinceMs: Number.MAX_VALUE });
  }

  /** Else the next attempt would begin with PREPARE. */
  protected override mayAskAgain(): boolean {
    return false;
  }
}

/** Takes a later version for a sign that a proposal in doubt is in it. */
class BelievesLaterVersions extends OpenRegister {
  protected override fateOf(...parts: Parameters<OpenRegister['fateOf']>): 'in' | 'out' | 'unknown' {
    const fate = super.fateOf(...parts);
    return fate === 'unknown' ? 'in' : fate;
  }
}

/** Runs a change again although a later version may be built on its first proposal. */
class RunsAgainUnderLaterVersions extends OpenRegister {
  protected override fateOf(...parts: Parameters<OpenRegister['fateOf']>): 'in' | 'out' | 'unknown' {
    const fate = super.fateOf(...parts);
    return fate === 'unknown' ? 'out' : fate;
  }
}

/** Runs a change again although the state it is run on has it already. */
class RunsAgainWhatIsIn extends OpenRegister {
  protected override fateOf(...parts: Parameters<OpenRegister['fateOf']>): 'in' | 'out' | 'unknown' {
    const fate = super.fateOf(...parts);
    return fate === 'in' ? 'out' : fate;
  }
}

/** Builds on any promised state instead of the newest. */
class BuildsOnAnyState extends OpenRegister {
  protected override choose(best: Held<number>, answered: Held<number>): Held<number> {
    return equalVersions(best.version, ZERO_VERSION) ? answered : best;
  }
}

/** Asks those who promised to accept, though they are not all replicas any more. */
class AsksFormerReplicas extends OpenRegister {
  protected override mayAccept(): boolean {
    return true;
  }
}

/** Returns the highest version seen though no majority holds it. */
class ReadsHighest extends ReadCore<number> {
  protected override chosen(work: ReadWork<number>): Version | undefined {
    let mask = 0;
    let highest: Version | undefined;
    for (const [place, held] of work.seen.entries()) {
      if (held === undefined) continue;
      mask |= 1 << place;
      if ((work.digests & (1 << place)) !== 0) continue;
      if (highest === undefined || compareVersions(held.version, highest) > 0) highest = held.version;
    }
    return work.tally.isQuorum(mask) ? highest : undefined;
  }
}

/** Takes any version that a majority holds, though a higher one was seen. */
class ReadsFirstAnswer extends ReadCore<number> {
  protected override chosen(work: ReadWork<number>): Version | undefined {
    for (const [place, held] of work.seen.entries()) {
      if (held !== undefined && (work.digests & (1 << place)) === 0) return held.version;
    }
    return undefined;
  }
}

export const mutants: Readonly<Record<string, Rules>> = {
  acceptsPastPromises: { ...productRules, acceptor: (options) => new AcceptsPastPromises(options) },
  acknowledgesWhatItDrops: { ...productRules, acceptor: (options) => new AcknowledgesWhatItDrops(options) },
  repetitionKeepsPromise: { ...productRules, acceptor: (options) => new RepetitionKeepsPromise(options) },
  promisesBackwards: { ...productRules, acceptor: (options) => new PromisesBackwards(options) },
  forgetsNextBallot: { ...productRules, acceptor: (options) => new ForgetsNextBallot(options) },
  appliesToAnyBase: { ...productRules, acceptor: (options) => new AppliesToAnyBase(options) },
  acceptsWhatItNeeds: { ...productRules, acceptor: (options) => new AcceptsWhatItNeeds(options) },
  losesPromisesInCrash: { ...productRules, promisedBefore: () => ZERO_VERSION },
  redeliversPastPromises: {
    ...productRules,
    redelivered: (_acceptor, _row, ballot, held) => {
      const order = compareVersions(ballot, held);
      if (order === 0) return { kind: 'repeat' };
      return order > 0 ? { kind: 'apply' } : { kind: 'conflict', max: held, held };
    },
  },
  retriesUncertain: { ...productRules, register: (options) => new RetriesUncertain(options) },
  retriesAlways: { ...productRules, register: (options) => new RetriesAlways(options) },
  reusesBallot: { ...productRules, register: (options) => new ReusesBallot(options) },
  believesLaterVersions: { ...productRules, register: (options) => new BelievesLaterVersions(options) },
  runsAgainUnderLaterVersions: { ...productRules, register: (options) => new RunsAgainUnderLaterVersions(options) },
  runsAgainWhatIsIn: { ...productRules, register: (options) => new RunsAgainWhatIsIn(options) },
  buildsOnAnyState: { ...productRules, register: (options) => new BuildsOnAnyState(options) },
  readsHighest: { ...productRules, read: (options) => new ReadsHighest(options) },
  readsFirstAnswer: { ...productRules, read: (options) => new ReadsFirstAnswer(options) },
  answersBeforeDurable: { ...productRules, waitsForDisk: false },
  ignoresIncoming: { ...productRules, joinsQuorums: false },
  noFence: { ...productRules, fences: false },
  copiesFromOne: { ...productRules, copies: 'one' },
  copiesNothing: { ...productRules, copies: 'none' },
  comparesNames: { ...productRules, comparesVersions: false },
  copiesMinority: { ...productRules, move: (options) => new CopiesMinority(options) },
};

/**
 * Too rare for random schedules: not caught in 12,000 seeds each, asksFormerReplicas in those that were tried.
 * test/repl/register/register-core.test.ts has the directed schedules: every replica must have refused an ACCEPT that
 * one of them takes, or has taken, after all; and what was promised by former replicas goes to their successors.
 */
export const rareMutants: Readonly<Record<string, Rules>> = {
  deliversTwice: { ...productRules, deliversOnce: false },
  asksFormerReplicas: { ...productRules, register: (options) => new AsksFormerReplicas(options) },
  passingRefusalIsFinal: { ...productRules, tellsPassingRefusals: false },
};
