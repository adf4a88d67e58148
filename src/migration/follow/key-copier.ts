/** Makes local keys equal to what the source has now, by reading them with DUMP. */

import { CommandError } from '../../commands/errors.ts';
import { COMMON } from '../../rdb/format.ts';
import { restoreValue } from '../../rdb/payload.ts';
import type { RdbValue } from '../../rdb/value.ts';
import { equalBytes } from '../../util/bytes.ts';
import { outcomeOf, type Word, wordsOf } from '../command-stream.ts';
import { areSameValues } from '../key-difference.ts';
import type { LocalStream } from '../local-stream.ts';
import type { RemoteKey } from '../remote-keys.ts';
import { RowCommands } from '../row-commands.ts';
import { rowsOf } from '../row-parts.ts';
import { rowName } from '../row-sink.ts';
import { CannotApply, failureOf, type FollowDeps, sourceStream } from './follow-deps.ts';
import type { SourceConnections } from './source-connections.ts';
import { SourceKeys } from './source-keys.ts';

/** A deadline that was computed from PTTL differs a little at each reading. */
const DEADLINE_SLACK_MS = 1_000;

export class KeyCopier {
  readonly source: SourceKeys;
  /** Kvorum's payloads have more than the content that two kinds of server share, such as the rules of a series. */
  isSourceKvorum = false;
  private readonly deps: FollowDeps;
  private readonly stream: LocalStream;

  constructor(deps: FollowDeps, connections: SourceConnections) {
    this.deps = deps;
    this.stream = sourceStream(deps);
    this.source = new SourceKeys(connections, () => deps.server.env.clock.wallMs());
  }

  /** Writes or deletes each of the keys. `mostAreSame`: it pays to compare a key before it is written. */
  async copy(database: number, keys: readonly Uint8Array[], mostAreSame: boolean): Promise<void> {
    checkDatabase(this.deps, database);
    const theirs = await this.source.read(database, keys);
    let refused: string | undefined;
    const tell = (what: string): void => void (refused ??= what);
    const { env } = this.deps.server;
    const options = { replaces: true, isOfSource: true, tell };
    const sink = new RowCommands({ stream: this.stream, env, options, format: () => COMMON });
    const gone: Uint8Array[] = [];
    for (const remote of theirs) {
      const { key, payload, expiresAtMs } = remote;
      if (payload === null) {
        gone.push(key);
        continue;
      }
      const value = restoreValue(payload);
      if (value === undefined) throw new CannotApply(`cannot read the value of ${rowName({ key, database })}`);
      if (mostAreSame && (await this.isSame(database, remote, value))) continue;
      for (const part of rowsOf({ database, key, expiresAtMs, value })) await sink.row(part);
    }
    await sink.drain();
    if (refused !== undefined) throw failureOf('cannot copy a key of the source', refused);
    await this.remove(database, gone);
  }

  /** Deletes those of the keys that the source does not have. */
  async removeMissing(database: number, keys: readonly Uint8Array[]): Promise<void> {
    await this.remove(database, await this.source.missing(database, keys));
  }

  /** All local keys in batches, including those whose deadline has passed. */
  async *localKeys(): AsyncGenerator<{ readonly database: number; readonly keys: readonly Uint8Array[] }> {
    for (let database = 0; database < this.deps.server.settings.databases; database++) {
      if ((await this.stream.ask(database, wordsOf(['DBSIZE']))) === 0) continue;
      for await (const keys of this.stream.keys(database)) if (keys.length > 0) yield { database, keys };
    }
  }

  /** Runs a command here. Rejects if it fails. */
  async run(database: number, words: readonly Word[]): Promise<void> {
    const { error } = await outcomeOf(this.stream, database, wordsOf(words));
    if (error !== undefined) throw failureOf(`${String(words[0])} failed`, error);
  }

  private async remove(database: number, keys: readonly Uint8Array[]): Promise<void> {
    let failure: string | undefined;
    // One command for each key: in a cluster a command on many keys would be a transaction.
    for (const key of keys) {
      await this.stream.send(database, wordsOf(['UNLINK', key]), ({ error }) => void (failure ??= error));
    }
    await this.stream.drain();
    if (failure !== undefined) throw failureOf('UNLINK failed', failure);
  }

  private areSame(ours: RdbValue, theirs: RdbValue): boolean {
    if (this.isSourceKvorum && ours.kind === 'encoded' && theirs.kind === 'encoded')
      return equalBytes(ours.body, theirs.body);
    return areSameValues(ours, theirs);
  }

  private async isSame(database: number, { key, expiresAtMs }: RemoteKey, theirs: RdbValue): Promise<boolean> {
    try {
      const payload = await this.stream.ask(database, wordsOf(['DUMP', key]));
      const ours = payload instanceof Uint8Array ? restoreValue(payload) : undefined;
      if (ours === undefined || !this.areSame(ours, theirs)) return false;
      const deadline = Math.max(Number(await this.stream.ask(database, wordsOf(['PEXPIRETIME', key]))), 0);
      return Math.abs(deadline - expiresAtMs) <= (this.source.hasExactDeadlines ? 0 : DEADLINE_SLACK_MS);
    } catch (error) {
      // A key that cannot be read here is written again.
      if (error instanceof CommandError) return false;
      throw error;
    }
  }
}

/** Throws `CannotApply` if this node does not have the database. */
export function checkDatabase({ server }: FollowDeps, database: number): void {
  const { databases } = server.settings;
  if (database < databases) return;
  throw new CannotApply(`the source uses database ${database}, but "databases" is ${databases} here`);
}
