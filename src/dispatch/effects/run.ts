/**
 * What one run of a handler yields: its reply, and all else that a client could observe of it (docs/design/effects.md).
 * collector.ts fills it in, and publisher.ts makes it known once the writes are chosen. A run that is stopped or not
 * chosen is simply not passed on.
 */

import { ErrorReply, type Reply } from '../../commands/reply.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { CommandStat } from '../observe/command-stats.ts';
import { isOfChange, type Note } from '../pubsub/notify-events.ts';

export interface WrittenKey {
  readonly row: RowName;
  /** Its new type. */
  readonly type: RowType;
  /** Whether WATCH and client-side caches see the change. */
  readonly isSeen: boolean;
  /** The deadline that a deleted key had; 0 if it had none, or still exists. */
  readonly lostDeadlineMs: number;
}

/** A script's calls of one command. */
export interface ScriptCalls {
  readonly stat: CommandStat;
  /** Those that have run, and how many of them have failed. */
  calls: number;
  failed: number;
  /** Those that were refused before they ran. */
  rejected: number;
  totalUs: number;
}

/** Every kind of effect. routing/codecs/run-codec.ts does not compile until it carries each to another node. */
export interface Effects {
  hits: number;
  misses: number;
  /** The number of keys that it has changed. */
  changes: number;
  /** Those of them that waiters or client-side caches may depend on. */
  written: readonly WrittenKey[];
  /** Whether it is a script that has called no read, so that CLIENT TRACKING does not remember its keys. */
  readsNothing: boolean;
  /** Keyspace events, messages and lines for MONITOR, in their order. */
  notes: readonly Note[];
  scriptCalls: readonly ScriptCalls[];
  /** How long the handler ran. */
  workUs: number;
}

const NONE: readonly never[] = [];

export class Run implements Effects {
  reply: Reply;
  hits = 0;
  misses = 0;
  changes = 0;
  written: readonly WrittenKey[] = NONE;
  readsNothing = false;
  notes: readonly Note[] = NONE;
  scriptCalls: readonly ScriptCalls[] = NONE;
  workUs = 0;
  /** Whether the handler ran at another node, or waited, so that `workUs` has held up no client of this node. */
  wasElsewhere = false;
  /** For an EXEC, the runs of its commands, which are published one by one before it. */
  parts: readonly Run[] = NONE;

  /** Without a handler, this is a reply that has no effects. */
  constructor(reply: Reply = null) {
    this.reply = reply;
  }

  /** Forgets all effects, for a handler that starts over or is stopped. */
  clear(): void {
    this.hits = this.misses = 0;
    this.notes = NONE;
    this.dropChanges();
  }

  /** For a command that has failed: what it has staged is not committed, but it has looked its keys up. */
  dropChanges(): void {
    this.changes = 0;
    this.readsNothing = false;
    this.written = this.scriptCalls = this.parts = NONE;
    if (this.notes.length > 0) this.notes = this.notes.filter((note) => !isOfChange(note) && !('channel' in note));
  }

  addNote(note: Note): void {
    this.notes = appended(this.notes, note);
  }

  addFirstNote(note: Note): void {
    this.notes = [note, ...this.notes];
  }

  addWritten(key: WrittenKey): void {
    this.written = appended(this.written, key);
  }

  addScriptCalls(calls: ScriptCalls): void {
    this.scriptCalls = appended(this.scriptCalls, calls);
  }

  /** Removes these notes, and returns them. */
  takeNotes(isTaken: (note: Note) => boolean): readonly Note[] {
    const { notes } = this;
    if (notes.length === 0) return NONE;
    this.notes = notes.filter((note) => !isTaken(note));
    return notes.filter(isTaken);
  }
}

/** Most runs have no such effect, and allocate no array for it. */
function appended<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) return [item];
  (list as T[]).push(item);
  return list;
}

/**
 * The result of commands that are atomic together: a run for each, or a single one if they have had no effect. Its reply
 * is then an error, or a null array if a watched key has changed.
 */
export type Ran = Run | readonly Run[];

export function runsOf(ran: Ran): readonly Run[] {
  return ran instanceof Run ? [ran] : ran;
}

/** Requires: there was one command. */
export function onlyRun(ran: Ran): Run {
  return ran instanceof Run ? ran : (ran[0] as Run);
}

export function failedRun(error: string): Run {
  return new Run(new ErrorReply(error));
}

/** The run of an EXEC whose commands have these runs. */
export function execRun(parts: readonly Run[]): Run {
  const run = new Run(parts.map(({ reply }) => reply));
  run.parts = parts;
  return run;
}

/** Gives one reply to several runs that have taken effect. The result has the effects of them all. */
export function joinedRun(reply: Reply, runs: readonly Run[]): Run {
  const effects: Effects = {
    hits: sumOf(runs, 'hits'),
    misses: sumOf(runs, 'misses'),
    changes: sumOf(runs, 'changes'),
    written: runs.flatMap(({ written }) => written),
    readsNothing: runs.every(({ readsNothing }) => readsNothing),
    notes: runs.flatMap(({ notes }) => notes),
    scriptCalls: runs.flatMap(({ scriptCalls }) => scriptCalls),
    workUs: sumOf(runs, 'workUs'),
  };
  return Object.assign(new Run(reply), effects);
}

function sumOf(runs: readonly Run[], name: 'hits' | 'misses' | 'changes' | 'workUs'): number {
  return runs.reduce((sum, run) => sum + run[name], 0);
}

/** Returns the error of a single command, or the one that all commands share. */
export function errorTextOf(ran: Ran): string | undefined {
  return ran instanceof Run && ran.reply instanceof ErrorReply ? ran.reply.message : undefined;
}
