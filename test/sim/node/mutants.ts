/**
 * Wrong products: the wiring of a whole node broken in one place, as a patch of a compiled file of `src/` that is made
 * when the file is loaded (mutant-loader.ts). The simulation must catch each of them. Nothing of this is in the product.
 */

import { transactionMutants } from '../transaction/mutants.ts';
import type { Patch } from './mutant-loader.ts';
import { calmNetwork } from './network-faults.ts';
import { largeValueMutants } from './large-value-mutants.ts';
import { pipelineMutants } from './pipeline-mutants.ts';
import { rebalanceMutants } from './rebalance-mutants.ts';
import { recoveryMutants } from './recovery-mutants.ts';
import type { ScheduleName } from './schedules.ts';
import type { Swarm } from './swarm.ts';

/** Path below `src/`, compiled; `find` stands exactly once in the compiled file. */
export interface Mutant extends Patch {
  /** What is broken, and what it costs whom. */
  readonly why: string;
  /** Nodes of the runs that look for it. */
  readonly nodes: number;
  /** Faults to look for it with, on top of what the seed draws. */
  readonly swarm: Partial<Swarm>;
  /** A directed schedule that catches it, instead of runs with faults drawn from seeds. */
  readonly schedule?: ScheduleName;
  /** The first seed from 1 on that catches it; found anew with `npm run suite -- sim --mutant all --seeds 200`. */
  readonly seed: number;
}

/** As in directed scenarios. All slots would take several times as long. */
export const MUTANT_SLOTS = 256;

const crashing = { appendfsync: 'always', powerCuts: true, kills: true, fullDisks: false, joins: false } as const;
const cutting = { cuts: true, cutMs: 200, troubleMs: 30, joins: false } as const;
const busy = { keys: ['counter', 'log', 'register'], companies: [], thinkMs: 2, clients: 8 } as const;

/** What clients do together on several keys, and little else. */
const together = {
  companies: ['marks', 'accounts', 'tokens'],
  padding: 0,
  keys: ['register'],
  sessions: 0,
  clients: 3,
  thinkMs: 3,
  joins: false,
  hasWideJournals: false,
} as const;

const alone = { padding: 0, keys: ['register'], sessions: 0, clients: 2, joins: false } as const;

/** Large collections that replicas miss changes of. */
const copying = {
  ...cutting,
  keys: ['hash', 'set'],
  companies: [],
  padding: 400,
  copyThreshold: 0,
  thinkMs: 2,
  clients: 8,
} as const;

/** Transactions on one slot, whose coordinator is cut off and dies. */
const journaled = { ...together, ...cutting, tag: '{one}', kills: true, clients: 6, runMs: 2_400 } as const;

/** A wrong transaction, with whole nodes. */
function ofTransactions(name: keyof typeof transactionMutants, seed: number): Mutant {
  const { why, file, find, replace } = transactionMutants[name];
  return { why, file, find, replace, nodes: 3, swarm: together, seed };
}

export const mutants = {
  answersClientsBeforeDurable: {
    why: 'a client is answered before its write, or what it read, is on the disk',
    file: 'node/front.js',
    find: 'durableSequence: () => engine.durableSequence,',
    replace: 'durableSequence: () => Number.MAX_SAFE_INTEGER,',
    nodes: 1,
    swarm: { ...crashing, ...busy },
    seed: 1,
  },
  keepsLentMessage: {
    why: 'a message that waits behind a reply stays in the read buffer, so its subscriber gets the bytes of others',
    file: 'commands/reply.js',
    find: 'new PushReply(reply.items.map(ownBytes))',
    replace: 'reply',
    nodes: 3,
    swarm: {},
    schedule: 'waitingSubscriber',
    seed: 1,
  },
  replicasAnswerBeforeDurable: {
    why: 'an owner answers before what it shows is on its disk',
    file: 'repl/replica/durable-answers.js',
    find: 'const { waiting } = this;\n        let at',
    replace:
      'if (sequence >= 0) {\n            give(answer);\n            return;\n        }\n        const { waiting } = this;\n        let at',
    nodes: 3,
    swarm: {},
    schedule: 'slowDisks',
    seed: 7,
  },
  takesStaleEpochs: {
    why: 'an owner takes requests that were addressed by an older document to other owners',
    file: 'repl/replica/replica.js',
    find: 'if (!isCurrent(topology, slot, epoch)) {',
    replace: 'if (epoch < 0) {',
    nodes: 5,
    swarm: {},
    schedule: 'staleCoordinator',
    seed: 7,
  },
  hintsCountTowardsW: {
    why: 'an owner out of reach counts as having taken the write, since a hint is kept for it',
    file: 'repl/coordinator/replica-asks.js',
    find: "if (outcome.kind === 'unsent')\n            return UNSENT;",
    replace: "if (outcome.kind === 'unsent')\n            return { kind: 'accepted' };",
    nodes: 3,
    swarm: {},
    schedule: 'desertedWriter',
    seed: 7,
  },
  resendsWhatIsUncertain: {
    why: 'a forwarded change whose outcome is unknown is sent to the next owner',
    file: 'repl/forwarding/forward.js',
    find: '        else\n            this.giveUp(change);',
    replace: '        else { this.remove(change); this.declined(change); }',
    nodes: 3,
    swarm: {},
    schedule: 'brokenForward',
    seed: 7,
  },
  believesLearnerReplies: {
    why: 'a client is answered as a learner reply says, though the own copy has not taken it',
    file: 'repl/forwarding/forward.js',
    find: 'if (sequence === undefined)',
    replace: 'if (sequence === null)',
    nodes: 3,
    swarm: { ...cutting, ...busy, isDirect: false },
    seed: 3,
  },
  takesUnknownForUnsent: {
    why: 'a request whose connection broke counts as never sent, so that it is made again',
    file: 'repl/coordinator/replica-asks.js',
    find: "if (outcome.kind === 'unsent')",
    replace: "if (outcome.kind === 'unsent' || outcome.kind === 'unknown')",
    nodes: 3,
    swarm: {},
    schedule: 'lostAcceptance',
    seed: 7,
  },
  votesThoughItForgot: {
    why: 'an owner whose machine lost power under everysec votes on what it may have forgotten',
    file: 'repl/replica/replica-recall.js',
    find: 'isSlotRecovering(slot) {\n        return this.count > 0 && this.suspect[slot] === 1;',
    replace: 'isSlotRecovering(slot) {\n        return false;',
    nodes: 3,
    swarm: {},
    schedule: 'forgottenWrites',
    seed: 7,
  },
  forgetsPromises: {
    why: 'promises of earlier lives count for nothing, and ballots are kept when an owner comes back',
    file: 'repl/register/promise-table.js',
    find: 'if (compareVersions(this.promisedBefore, ballot) > 0)\n            return true;',
    replace: '',
    also: { file: 'wiring/coordinator.js', find: 'coordinator.forgetBallots();', replace: ';' },
    nodes: 3,
    swarm: {},
    schedule: 'forgottenPromise',
    seed: 7,
  },
  readsOwnCopy: {
    why: 'a node that owns the row answers reads from its own copy',
    file: 'repl/coordinator/coordinator.js',
    find: 'read(row, elements, deadlineMs, done) {\n',
    replace:
      'read(row, elements, deadlineMs, done) {\n        const own = this.replica.held(row);\n' +
      "        if (own !== undefined) { done({ kind: 'done', version: own.version, state: own.value }); return; }\n",
    nodes: 3,
    swarm: { ...cutting, ...busy },
    seed: 1,
  },
  groupsTakeAnyVersion: {
    why: 'a read in a group is done when the other owner has answered, whichever version that has',
    file: 'repl/coordinator/read-groups.js',
    find: 'isDigestOf(outcome.message, own.version) && ',
    replace: '',
    nodes: 3,
    swarm: { ...cutting, ...busy },
    seed: 1,
  },
  groupsShowWhatIsNotDurable: {
    why: 'a read in a group counts a copy that is not on the disk yet',
    file: 'repl/coordinator/read-groups.js',
    find: ' && replica.isDurable(read.sequence)',
    replace: '',
    nodes: 3,
    swarm: {},
    schedule: 'readerWithSlowDisk',
    seed: 1,
  },
  hintsWhatIsNotChosen: {
    why: 'a write that an owner missed becomes a hint before it is known to be chosen',
    file: 'repl/coordinator/missed-writes.js',
    find: 'undecided(target, request, nowMs) {\n',
    replace:
      'undecided(target, request, nowMs) {\n        this.options.keepHint(target, request.row, request.ballot, request.value);\n',
    nodes: 3,
    swarm: {},
    schedule: 'lateHint',
    seed: 7,
  },
  trustsFrames: {
    why: 'the checksum of a frame is not looked at',
    file: 'cluster/frame.js',
    find: 'if (crc32c(messages) !== readU32(bytes, start + 12))',
    replace: 'if (crc32c(messages) < 0)',
    nodes: 3,
    swarm: { ...busy, joins: false, network: { ...calmNetwork(), flipChance: 0.01 } },
    seed: 2,
  },
  ignoresWatch: {
    why: 'EXEC on a shared row does not look whether the row has changed',
    file: 'routing/row-handler.js',
    find: 'if (marks.length > 0) {',
    replace: 'if (marks.length > 1_000) {',
    nodes: 3,
    swarm: { keys: ['register', 'register'], companies: [], thinkMs: 2, clients: 8, joins: false },
    seed: 3,
  },
  forgetsCeiling: {
    why: 'the ceiling of the clock is not made durable: the next life gives stamps that were given',
    file: 'kernel/identity.js',
    find: 'persist: (stamp) => values.setValue(CLOCK_CEILING, utf8(SIGN + stamp)),',
    replace: 'persist: () => Promise.resolve(),',
    nodes: 1,
    swarm: {},
    schedule: 'clockSetBack',
    seed: 7,
  },
  locksAnyway: ofTransactions('locksAnyway', 1),
  changesUnderLock: ofTransactions('changesUnderLock', 8),
  absentIsAborted: ofTransactions('absentIsAborted', 8),
  appliesAnyway: ofTransactions('appliesAnyway', 4),
  ignoresMarks: ofTransactions('ignoresMarks', 4),
  movesOnToTheFirst: {
    why: 'a group that delivers several entries moves on to the first of them only: the others are delivered again',
    file: 'commands/streams/stream-read.js',
    find: 'moveOn(group, id);',
    replace: 'if (id === delivered[0])\n            moveOn(group, id);',
    nodes: 3,
    swarm: { ...alone, companies: ['streams'] },
    seed: 3,
  },
  claimsWithoutTaking: {
    why: 'an entry that is claimed stays in the hands of the consumer that had it as well',
    file: 'commands/streams/stream-group.js',
    find: 'this.leave(id, before.consumer);',
    replace: '',
    nodes: 3,
    swarm: { ...alone, companies: ['streams'] },
    seed: 3,
  },
  scriptsReadOneByOne: {
    why: 'a script that only reads sees its rows at several moments',
    file: 'routing/several-rows.js',
    find: 'if (isScript(command) && rows.size > 1)',
    replace: 'if (isScript(command) && rows.size > 1_000)',
    also: { file: 'routing/several-reads.js', find: 'if (rows.length < 2)', replace: 'if (true)' },
    nodes: 3,
    swarm: { ...alone, companies: ['scripts'] },
    seed: 101,
  },
  retriesUncertainPops: {
    why: 'a pop for a waiter whose outcome is unknown is made again, and what the first one took is lost',
    file: 'routing/put-back.js',
    find: 'return PASSING.has(reply.message);',
    replace: 'return true;',
    nodes: 3,
    swarm: {},
    schedule: 'lostPop',
    seed: 1,
  },
  forgetsChangesSinceCopy: {
    why: 'an owner that has copied a large collection takes the next change without those made since the copy began',
    file: 'repl/replica/row-copies.js',
    find: 'for (const delta of path)',
    replace: 'for (const delta of [])',
    nodes: 3,
    swarm: {},
    schedule: 'changedWhileCopied',
    seed: 7,
  },
  skipsEarlierChanges: {
    why: 'an owner that has missed changes of a large collection takes the next one without them',
    file: 'repl/replica/replica-rows.js',
    find: '...(from?.changes ?? [])',
    replace: '...[]',
    nodes: 3,
    swarm: copying,
    seed: 27,
  },
  endsMovesAtAMajority: {
    why: 'a move is over when a majority of the new owners has each row, and nobody looks whether the others get it',
    file: 'repl/repair/list-job.js',
    find: 'if (ranges.length === 0)',
    replace: 'if (ranges.length >= 0)',
    nodes: 3,
    swarm: {},
    schedule: 'lostHints',
    seed: 1,
  },
  goesOnWithoutManifest: {
    why: 'a node whose disk has refused a named value for good goes on, and never learns a topology again',
    file: 'engine/engine.js',
    find: 'if (!isDiskFull(error) && this.#closing === undefined)',
    replace: 'if (false)',
    nodes: 3,
    swarm: {},
    schedule: 'refusedTopology',
    seed: 7,
  },
  purgesByTime: {
    why: 'deleted rows are removed once they are old enough, whoever is away',
    file: 'repl/purge/purge.js',
    find: 'const groups = absent.reduce(',
    replace:
      'for (const group of due) {\n' +
      '            const floor = Math.floor((env.clock.wallMs() - this.marginMs) * STAMPS_PER_MS);\n' +
      '            const round = { members, floor, epoch: topology.epoch };\n' +
      '            for (const step of ["floor", "purge"]) {\n' +
      '                await this.all(round, step, [group]);\n' +
      '            }\n' +
      '        }\n' +
      '        const groups = [] ?? absent.reduce(',
    nodes: 3,
    swarm: {},
    schedule: 'deletedWhileAway',
    seed: 7,
  },
  purgesPastHints: {
    why: 'deleted rows are removed while a member is away that owns none of them, but has a write for their slot in a hint',
    file: 'repl/purge/purge.js',
    find: 'absent.length > 0 && !(await weakWrites.mayPass(floor))',
    replace: 'false',
    nodes: 5,
    swarm: {},
    schedule: 'writtenOutside',
    seed: 7,
  },
  purgesPastJournals: {
    why: 'the journal of many slots goes on under a ballot from before a purge',
    file: 'repl/replica/replica-journals.js',
    find: 'this.deps.promises.raiseSlot(open.home, floor);',
    replace: ';',
    nodes: 3,
    swarm: {},
    schedule: 'deletedInJournal',
    seed: 7,
  },
  takesBehindForBusy: {
    why: 'owners whose rows differ count as converged, as if the changes were on their way',
    file: 'repl/purge/convergence.js',
    find: 'return isListed && (await this.areOverwritten(old));',
    replace: 'return isListed;',
    nodes: 3,
    swarm: {},
    schedule: 'missedInBusySlot',
    seed: 7,
  },
  answersTurnEarly: {
    why: 'the changes of a turn are answered as soon as one owner has them',
    file: 'repl/coordinator/fast-path.js',
    find: 'if (tally.isQuorum(proposal.yes))',
    replace: 'if (proposal.yes !== 0)',
    nodes: 3,
    swarm: {},
    schedule: 'loneCoordinator',
    seed: 1,
  },
  buildsOnOlderCopies: {
    why: 'an owner takes a direct change that is built on an older version than its own',
    file: 'repl/register/acceptor.js',
    find: 'compareVersions(held, builtOn) <= 0 &&',
    replace: '',
    nodes: 3,
    swarm: {},
    schedule: 'staleProposer',
    seed: 7,
  },
  proposesWithoutPromise: {
    why: 'the node that makes a direct change does not promise its ballot, so that it and one more are no majority',
    file: 'repl/replica/own-proposals.js',
    find: 'this.promises.raise(row, ballot);',
    replace: '',
    nodes: 3,
    swarm: {},
    schedule: 'forgottenOwnPromise',
    seed: 7,
  },
  takesUnknownForRefused: {
    why: 'a direct change whose answers were lost counts as refused, and is made again',
    file: 'repl/coordinator/fast-path.js',
    find: "outcome.kind === 'unknown' ? undefined : answer",
    replace: 'answer',
    nodes: 3,
    swarm: {},
    schedule: 'lostDirectAnswers',
    seed: 7,
  },
  outbidsOpenProposals: {
    why: 'an owner promises others a higher ballot while its own direct change is open, which then is uncertain',
    file: 'repl/replica/own-proposals.js',
    find: '|| this.open[slot] === 0 ||',
    replace: '|| this.open[slot] >= 0 ||',
    nodes: 3,
    swarm: {},
    schedule: 'coordinatorBesideDirect',
    seed: 7,
  },
  ignoresReservations: {
    why: 'a direct change takes a row from the coordinator that was promised its ballot, whose change then is uncertain',
    file: 'repl/register/promise-table.js',
    find: 'return this.isSlotAbove(slot, promise) ? 0 : promise.actor;',
    replace: 'return 0;',
    nodes: 3,
    swarm: {},
    schedule: 'coordinatorBesideDirect',
    seed: 7,
  },
  outbidsJournals: {
    why: 'direct changes go on while a journal of their slot is being opened, whose writer then lacks rows',
    file: 'repl/coordinator/coordinator.js',
    find: 'this.leases?.keeps(slotOfRow(row)) === true',
    replace: 'false',
    nodes: 3,
    swarm: {},
    schedule: 'journalAmongDirect',
    seed: 9,
  },
  closesOnlyWithItself: {
    why: 'a node proposes again and again an entry that only it has taken again, and that the others have gone beyond',
    file: 'repl/lease/lease-revoker.js',
    find: 'abstaining.add(home);',
    replace: ';',
    nodes: 3,
    swarm: {},
    schedule: 'twoClosers',
    seed: 1,
  },
  leavesRefusedJournalOpen: {
    why: 'a move proposes for ever an open journal that one of the two owners who are left cannot take',
    file: 'repl/replica/replica-journals.js',
    find: '!isOpen || this.has(slot, id)',
    replace: 'true',
    nodes: 3,
    swarm: {},
    schedule: 'missedOpening',
    seed: 1,
  },
  repairsAtAMajority: {
    why: 'a repair builds on the first owners that answer, and overwrites a write that only the last one has',
    file: 'repl/register/register-attempt.js',
    find: 'return !tally.isAll(yes | refused | unable);',
    replace: 'return false;',
    nodes: 3,
    swarm: {},
    schedule: 'writtenAtOne',
    seed: 7,
  },
  losesToRepairs: {
    why: 'a write below quorum gives way to any newer version, though that is a repair of an older write',
    file: 'repl/eventual/write-run.js',
    find: 'if (this.leaveHint(holder))',
    replace: 'if (holder < 0)',
    nodes: 3,
    swarm: {},
    schedule: 'writtenBehindRepair',
    seed: 7,
  },
  repairsPastPromises: {
    why: 'an owner takes what is newer than what it has, though it has promised to refuse it',
    file: 'repl/register/promise-table.js',
    find: 'isAboveAt(at, slot, ballot) {\n',
    replace: 'isAboveAt(at, slot, ballot) {\n        if (ballot.stamp > 0) return false;\n',
    nodes: 3,
    swarm: {},
    schedule: 'lateWrite',
    seed: 7,
  },
  forgetsLeaves: {
    why: 'the hash tree does not follow a row that is written again',
    file: 'repl/replica/hash-trees.js',
    find: 'this.hasher.replace(key, start, end, before, after, base);',
    replace: ';',
    nodes: 3,
    swarm: {},
    schedule: 'changedRows',
    seed: 7,
  },
  trustsOldTrees: {
    why: 'hash trees of the last clean stop count after a crash too',
    file: 'repl/replica/hash-trees.js',
    find: 'await values.setValue(TREES, new Uint8Array(0));',
    replace: '',
    nodes: 3,
    swarm: {},
    schedule: 'killedAfterStop',
    seed: 7,
  },
  readsPendingRows: {
    why: 'an owner shows the old state of a row whose new one may be chosen',
    file: 'repl/replica/deferred-requests.js',
    find: '!journals.isPending(slot, row)',
    replace: 'true',
    nodes: 3,
    swarm: {},
    schedule: 'untoldEntry',
    seed: 7,
  },
  forgetsAcceptedEntries: {
    why: 'an owner that has missed what became of an entry gives it up, though its vote has counted',
    file: 'repl/replica/replica-journals.js',
    find: 'const blocker = chosen === undefined ? undefined : this.entries.write(chosen);',
    replace: 'const blocker = undefined;',
    nodes: 3,
    swarm: journaled,
    seed: 4,
  },
  writesPartOfEntry: {
    why: 'an owner writes only some of the rows that were changed together',
    file: 'repl/replica/entry-rows.js',
    find: 'for (const [row, state] of entry.writes) {',
    replace: 'for (const [row, state] of [...entry.writes].slice(0, 1)) {',
    nodes: 3,
    swarm: journaled,
    seed: 2,
  },
  keepsUnchosenRound: {
    why: 'a replica writes a pending entry to its rows although the journal says that it was not chosen',
    file: 'repl/replica/replica-journals.js',
    find: 'asChosen(pending, open.id, journal)',
    replace: 'pending',
    nodes: 3,
    swarm: {},
    schedule: 'unchosenRound',
    seed: 1,
  },
  dropsReceipts: {
    why: 'a round records no receipt for a parcel, so its origin relays it again after a failure',
    file: 'repl/lease/journal-round.js',
    find: 'receipts.push(receipt);',
    replace: ';',
    nodes: 3,
    swarm: {},
    schedule: 'lostParcelAnswer',
    seed: 1,
  },
  answersBeforeChosen: {
    why: 'the writer of a journal answers though nobody else has what was changed',
    file: 'repl/lease/leaseholder.js',
    find: "outcome.kind === 'done' && !round.isUntraceable",
    replace: 'true',
    nodes: 3,
    swarm: {},
    schedule: 'lonelyJournal',
    seed: 1,
  },
  waitsForWriter: {
    why: 'changes go on being sent to the writer of a journal, which declines them',
    file: 'repl/lease/leases.js',
    find: 'if (this.leaseholderOf(slot) === member &&',
    // Otherwise the restarted writer is late, and is sent nothing to decline.
    also: { file: 'cluster/peer-delays.js', find: 'this.behind = names;', replace: ';' },
    replace: 'if (member < 0 &&',
    nodes: 3,
    swarm: {},
    schedule: 'restartedWriter',
    seed: 7,
  },
  scriptDropsLock: {
    why: 'a command under a lease overwrites a row that a transaction has locked, which loses half of that transaction',
    file: 'repl/lease/round-rows.js',
    find: '!isLockedState(held.value)',
    replace: 'true',
    also: { file: 'repl/lease/round-rows.js', find: 'assert(!isLockedState(before),', replace: 'assert(true,' },
    nodes: 3,
    swarm: { ...together, companies: ['tallies'], thinkMs: 10, runMs: 2_400 },
    seed: 52,
  },
  opensOnOldRows: {
    why: 'a journal begins on the rows of its writer, whatever the other owners have',
    file: 'repl/lease/lease-core.js',
    find: 'const hasNewestRows = tally.isQuorum(same);',
    replace: 'const hasNewestRows = true;',
    nodes: 3,
    swarm: {},
    schedule: 'journalOfOldRows',
    seed: 1,
  },
  ...recoveryMutants,
  ...pipelineMutants,
  ...largeValueMutants,
  ...rebalanceMutants,
} as const satisfies Readonly<Record<string, Mutant>>;

export type MutantName = keyof typeof mutants;

export function mutantOf(name: string): Mutant | undefined {
  return (mutants as Readonly<Record<string, Mutant>>)[name];
}
