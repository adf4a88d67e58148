/**
 * Wrong transactions, as patches of compiled files (../node/mutant-loader.ts): the simulation must catch each.
 * `npm run suite -- sim --transactions --mutant NAME --seeds 500`. A reader that does not look again when a lane has gone on is
 * wrong too, but only when that happens between its two reads; so is one that asks again for a lock that it may still be taking
 * away, and one that does not decide what only reads: test/repl/transactions/transaction.test.ts brings all of them about.
 * Likewise, transaction-batcher.test.ts beside it flushes keys that were locked in advance, which these scenes never do.
 */

import type { Patch } from '../node/mutant-loader.ts';

export interface TransactionMutant extends Patch {
  readonly why: string;
  /** The first seed from 1 on that catches it. */
  readonly seed: number;
}

export const transactionMutants = {
  locksAnyway: {
    why: 'a lock is put over the lock of another transaction',
    file: 'repl/transactions/row-op.js',
    find: 'if (!isSameLock(holder, wanted))',
    replace: 'if (holder === undefined)',
    seed: 1,
  },
  passesLockEarly: {
    why: 'a lock is passed to the next transaction of its node, which begins before the one that has it is decided',
    file: 'repl/transactions/row-op.js',
    find: 'if (!isSameLock(holder, wanted))',
    replace:
      'if (holder.id.actor === wanted.id.actor)\n' +
      "            return { state: lockedState(unlockedState(state), wanted), result: { kind: 'locked', state: unlockedState(state) } };\n" +
      '        if (!isSameLock(holder, wanted))',
    also: {
      file: 'repl/transactions/transaction.js',
      find: 'async decide({ names, lock, record, leave, known }, writes, deadlineMs) {',
      replace: 'async decide({ names, lock, record, leave, known }, writes, deadlineMs) {\n        leave();',
    },
    seed: 1,
  },
  changesUnderLock: {
    why: 'a single change does not look for a lock',
    file: 'routing/client-command.js',
    find: 'this.locked = isLockedState(state) ? state : undefined;',
    replace: 'this.locked = undefined;',
    seed: 5,
  },
  servesUnderLock: {
    why: 'a forwarded change does not look for a lock',
    file: 'routing/forwarded-change.js',
    find: 'this.locked = isLockedState(state) ? state : undefined;',
    replace: 'this.locked = undefined;',
    seed: 2,
  },
  readsUnderLock: {
    why: 'a reader shows the old value although the transaction may be committed',
    file: 'repl/reads/row-reader.js',
    find: 'isLockedState(outcome.state) && level.takesAnyCopy !== true',
    replace: 'false',
    seed: 1,
  },
  absentIsAborted: {
    why: 'whoever meets a lock takes an undecided transaction for aborted',
    file: 'repl/transactions/transaction.js',
    find: "if (decision === 'undecided')\n            return 'standing';",
    replace:
      "if (decision === 'undecided')\n            return (await this.apply(row, lock, ABORTED, deadlineMs)) ? 'gone' : 'failed';",
    seed: 26,
  },
  decidesOver: {
    why: 'a decision is written over the one that stands',
    file: 'repl/transactions/row-op.js',
    find: "if (standing !== 'undecided')",
    replace: "if (standing === 'over')",
    seed: 27,
  },
  unlocksWhatIsUncertain: {
    why: 'an uncertain decision counts as none',
    file: 'repl/transactions/transaction.js',
    find: '? await this.decidedBy(lock, deadlineMs) : proposed;',
    replace: "? { kind: 'no-quorum' } : proposed;",
    seed: 5,
  },
  freesLaneEarly: {
    why: 'a lane goes to the next transaction before every row of the last one is written',
    file: 'repl/transactions/transaction.js',
    find: 'await onAll(this.deps, names, (row) => this.applyUntilDone(row, lock, decision, onRow));',
    replace: 'void onAll(this.deps, names, (row) => this.applyUntilDone(row, lock, decision, onRow));',
    seed: 80,
  },
  appliesAnyway: {
    why: 'what was decided is written whether its lock stands or not',
    file: 'repl/transactions/row-op.js',
    find: 'if (!isLockedState(state) || !isSameLock(lockOfState(state), op.lock))',
    replace: 'if (!isLockedState(state) && op.write === undefined)',
    seed: 1,
  },
  ignoresMarks: {
    why: 'the marks of WATCH are not looked at',
    file: 'repl/transactions/row-op.js',
    find: 'if (marks.length > 0) {',
    replace: 'if (marks.length > 1_000) {',
    seed: 5,
  },
  runsBeforeAllLocks: {
    why: 'a row whose lock is busy is read instead',
    file: 'repl/transactions/row-locking.js',
    find: 'const failure = await this.lockBusy(',
    replace:
      'const plain = await this.deps.read(batch[busyAt], deadlineMs);\n' +
      "        if (plain.kind === 'done') {\n" +
      '            locked.set(batch[busyAt], isLockedState(plain.state) ? unlockedState(plain.state) : plain.state, plain.version);\n' +
      '            return busyAt + 1;\n        }\n        const failure = await this.lockBusy(',
    seed: 1,
  },
  keepsWhatIsGivenUp: {
    why: 'rows behind one that is busy are given up, but taken for locked',
    file: 'repl/transactions/row-locking.js',
    find: 'return failure ?? busyAt + 1;',
    replace:
      'for (const [i, outcome] of outcomes.entries()) {\n' +
      "            if (i > busyAt && outcome.reply.kind === 'locked') locked.set(batch[i], outcome.reply.state, outcome.version);\n" +
      '            else if (i > busyAt) return failure ?? i;\n        }\n        return failure ?? batch.length;',
    seed: 3,
  },
  trustsGuesses: {
    why: 'what a script did on guesses counts although a row, once locked, is not what was guessed',
    file: 'repl/transactions/row-guesses.js',
    find: 'if (!this.isSame(',
    replace: 'if (found.size === 0 && !this.isSame(',
    seed: 2,
  },
  decidesOnGuesses: {
    why: 'rows that a script has only guessed at are not locked before it is decided',
    file: 'repl/transactions/transaction.js',
    find: 'const missed = [...needed].filter((row) => !rows.has(row));',
    replace: "const missed = [...needed].filter((row) => 'missed' in result && !rows.has(row));",
    seed: 3,
  },
  runsOnFirstGuesses: {
    why: 'after a wrong guess a script goes on with what it has seen, and only the rows that were wrong are read again',
    file: 'repl/transactions/transaction.js',
    find: 'if (ran?.guesses.hold(held.states) !== true) {',
    replace: 'if (ran === undefined || (rounds === 0 && !ran.guesses.hold(held.states))) {',
    seed: 3,
  },
  forgetsForwardedMarks: {
    why: 'the node that coordinates a slot does not look at the marks of WATCH of a transaction that is forwarded to it',
    file: 'routing/transaction-runner.js',
    find: 'this.transactHere(standIn, rows,',
    replace: 'this.transactHere(standIn, new Map([...rows.keys()].map(unmarked)),',
    seed: 19,
  },
  runsUncertainHere: {
    why: 'a forwarded transaction whose outcome is unknown is run by the node of the client',
    file: 'routing/transaction-runner.js',
    find: 'forwarder.forward(target, row, payload, task, deadlineMs);',
    replace: 'forwarder.forward(target, row, payload, { answered, runHere, failed: runHere }, deadlineMs);',
    seed: 8,
  },
  answersUndecided: {
    why: 'transactions that run together are answered as committed whatever the decision is',
    file: 'repl/transactions/transaction-batch.js',
    find: 'switch (outcome) {',
    replace: "if (hasRun)\n            return 'committed';\n        switch (outcome) {",
    seed: 48,
  },
  runsOverOldState: {
    why: 'a transaction of a batch does not see what those before it have written',
    file: 'repl/transactions/transaction-batch.js',
    find: 'if (written.has(row))\n                return { value: written.get(row) };',
    replace: '',
    seed: 8,
  },
  staleJoins: {
    why: 'a transaction of a batch runs although a mark of WATCH no longer holds in its place',
    file: 'repl/transactions/transaction-batch.js',
    find: 'if (hasMarks(member) && !this.areMarksHeld(member, states, written))',
    replace: 'if (members.length === 0)',
    seed: 11,
  },
  staleSpoils: {
    why: 'a mark of WATCH that no longer holds takes away what the transactions before it have written',
    file: 'repl/transactions/transaction-batch.js',
    find: 'if (hasMarks(member) && !this.areMarksHeld(member, states, written))',
    replace: 'if (hasMarks(member) && !this.areMarksHeld(member, states, written) && (written.clear() ?? true))',
    seed: 24,
  },
  skipsLateRows: {
    why: 'a batch that takes over locks does not lock the further rows of the transactions that have joined it since',
    file: 'repl/transactions/row-locking.js',
    find: 'this.lockMore(rest, wanted, locked)',
    replace: 'this.lockMore([], wanted, locked)',
    seed: 1,
  },
  watchesNothingAhead: {
    why: 'a single transaction takes over locks without a batch, so that nobody compares the marks of WATCH',
    file: 'repl/transactions/transaction-batcher.js',
    find: 'if (all.length === 1 && ahead === undefined) {\n            first.end(committer.runOne(first.run, ticket));',
    replace: 'if (all.length === 1) {\n            first.end(committer.runOne(first.run, ticket, ahead));',
    seed: 36,
  },
  keepsLocksAhead: {
    why: 'locks that were taken in advance stay when no transaction comes for them',
    file: 'repl/transactions/transaction-batcher.js',
    find: 'committer.unlockAhead(ahead, ticket);',
    replace: 'ticket.leave();',
    seed: 2,
  },
  trustsRecentStates: {
    why: 'a guess that a node remembers from its last script is not checked under the lock',
    file: 'repl/transactions/row-guesses.js',
    find: 'if (!this.isSame(',
    replace: 'if ((this.deps.hasCopy(row) || !this.recent.has(row)) && !this.isSame(',
    seed: 16,
  },
  overtakesPipelined: {
    why: 'a script begins before the one that its client has sent before it has ended',
    file: 'routing/pipeline/line-scheduler.js',
    find: 'const batch = line.waiting.slice(0, count);',
    replace: 'const batch = line.waiting.slice(0, count).reverse();',
    seed: 8,
  },
} as const satisfies Readonly<Record<string, TransactionMutant>>;
