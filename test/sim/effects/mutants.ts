/** Products in which a path gets an effect wrong, each with the path and the aspect that show it. */

import type { Patch } from '../node/mutant-loader.ts';

interface EffectMutant extends Patch {
  readonly why: string;
  readonly path: string;
  readonly aspect: string;
}

export const effectMutants: Readonly<Record<string, EffectMutant>> = {
  keepsStoppedWrites: {
    why: 'a script that is stopped inside MULTI keeps the writes that it has made',
    file: 'routing/row-handler.js',
    find: 'return (this.fault = fault.reply);',
    replace: 'return fault.reply;',
    path: 'two-phase-commit',
    aspect: 'keys',
  },
  publishesAtHolder: {
    why: "a script's message leaves from the node that has run it, and overtakes those of its connection",
    file: 'dispatch/effects/publisher.js',
    find: 'run.takeNotes(isAnnounced)',
    replace: 'run.takeNotes(() => true)',
    path: 'lease-at-replica',
    aspect: 'messages',
  },
  putsBackWithoutDeadline: {
    why: 'the last element of a list is put back into a list that never expires',
    file: 'routing/put-back.js',
    find: 'deadlineMs === 0 ?',
    replace: 'true ?',
    path: 'lease-at-replica',
    aspect: 'keys',
  },
  leavesNoTombstone: {
    why: 'WATCH misses a key that one round creates and deletes',
    file: 'keyspace/state/given-rows.js',
    find: 'before === undefined ? deletedRowState(ballot)',
    replace: 'before === undefined ? undefined',
    path: 'lease-at-replica',
    aspect: 'watch',
  },
  carriesNoHits: {
    why: 'a relayed read counts no hit',
    file: 'routing/codecs/run-codec.js',
    find: 'if (count === 1)',
    replace: "if (name === 'hits') return; if (count === 1)",
    path: 'lease-at-replica',
    aspect: 'counters',
  },
  waitsAfterTheEnd: {
    why: 'a client that has closed its connection begins to wait, and takes an element',
    file: 'resp/session.js',
    find: 'if (this.isInputOver)\n',
    replace: 'if (false)\n',
    path: 'register',
    aspect: 'clients',
  },
  answersBeforeWaiters: {
    why: 'a push is answered before the waiters that it wakes are served',
    file: 'routing/cluster-waits.js',
    find: 'if (woken.size === 0)',
    replace: 'if (true)',
    path: 'lease-at-holder',
    aspect: 'replies',
  },
  tracksNoScripts: {
    why: "a script's reads leave its client's cache stale",
    file: 'dispatch/pubsub/tracking-feed.js',
    find: '&& !readsNothing',
    replace: '&& false',
    path: 'lease-at-no-replica',
    aspect: 'invalidations',
  },
};
