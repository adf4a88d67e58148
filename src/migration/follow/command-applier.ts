/** Runs the commands of a source on this node, in order, and keeps the first failure. */

import { latin1 } from '../../util/bytes.ts';
import { wordsOf } from '../command-stream.ts';
import { isIndexCommand } from '../index-words.ts';
import type { LocalStream } from '../local-stream.ts';
import { failureOf, type FollowDeps, sourceStream } from './follow-deps.ts';
import type { IndexCopier } from './index-copier.ts';
import { checkDatabase } from './key-copier.ts';
import type { SourceCommand } from './received-stream.ts';

const MULTI = wordsOf(['MULTI']);
const EXEC = wordsOf(['EXEC']);

/** An error shows this many bytes of a command's first argument. */
const SHOWN_BYTES = 100;

export class CommandApplier {
  private readonly deps: FollowDeps;
  private readonly stream: LocalStream;
  private readonly indexes: IndexCopier;
  private failure: Error | undefined = undefined;

  constructor(deps: FollowDeps, indexes: IndexCopier) {
    this.indexes = indexes;
    this.deps = deps;
    this.stream = sourceStream(deps);
  }

  /**
   * Starts one command, or several as a transaction. If it returns a promise, the caller waits for it before the next call.
   * Throws if an earlier command has failed.
   */
  apply(commands: readonly SourceCommand[]): Promise<void> | undefined {
    const [first] = commands;
    if (this.failure !== undefined) throw this.failure;
    if (first === undefined) return undefined;
    if (commands.length === 1) return isOnIndex(first) ? this.changeIndex(first) : this.send(first.database, first);
    // Only the first error of a transaction is reported, and a harmless one must not hide another.
    const mayFail = commands.some((command) => command.harmlessError !== undefined || isOnIndex(command));
    return mayFail ? this.oneByOne(commands) : this.transaction(commands);
  }

  /** Resolves when all commands are applied. Rejects if one has failed. */
  async drain(): Promise<void> {
    await this.stream.drain();
    if (this.failure !== undefined) throw this.failure;
  }

  /** Resolves when no command is running any more, whatever the outcome. */
  idle(): Promise<void> {
    return this.stream.drain();
  }

  /** The commands before it must be complete, because dropping an index may delete its keys. */
  private async changeIndex({ words }: SourceCommand): Promise<void> {
    await this.drain();
    await this.indexes.apply(words);
  }

  private async oneByOne(commands: readonly SourceCommand[]): Promise<void> {
    for (const command of commands) await this.apply([command]);
  }

  private async transaction(commands: readonly SourceCommand[]): Promise<void> {
    const { stream } = this;
    const first = commands[0] as SourceCommand;
    const queued: SourceCommand[] = [];
    let { database } = first;
    for (const command of commands) {
      checkDatabase(this.deps, command.database);
      if (command.database !== database) {
        ({ database } = command);
        queued.push({ name: 'SELECT', database, words: wordsOf(['SELECT', database]) });
      }
      queued.push(command);
    }
    await this.send(first.database, { name: 'MULTI', database, words: MULTI });
    for (const command of queued) {
      const busy = this.send(undefined, command);
      if (busy !== undefined) await busy;
    }
    await stream.send(undefined, EXEC, ({ error, errorAt = -1 }) => {
      if (error === undefined) return;
      const command = queued[errorAt];
      if (command !== undefined) this.note(command, command.words[1], error);
      else this.failure ??= failureOf(`cannot apply the source's transaction that begins with ${first.name}`, error);
    });
  }

  private send(database: number | undefined, command: SourceCommand): Promise<void> | undefined {
    checkDatabase(this.deps, command.database);
    // The words may be overwritten before the reply comes.
    const argument = command.words[1]?.slice(0, SHOWN_BYTES);
    return this.stream.send(database, command.words, ({ error }) => {
      if (error !== undefined) this.note(command, argument, error);
    });
  }

  private note({ name, harmlessError }: SourceCommand, argument: Uint8Array | undefined, error: string): void {
    if (error === harmlessError) return;
    const shown =
      argument === undefined ? name : `${name} ${JSON.stringify(latin1(argument.subarray(0, SHOWN_BYTES)))}`;
    this.failure ??= failureOf(`cannot apply the source's command ${shown}`, error);
  }
}

function isOnIndex({ name }: SourceCommand): boolean {
  return isIndexCommand(name);
}
