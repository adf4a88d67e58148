/** Runs the commands of a source on this node, in order, and keeps the first failure. */

import { latin1 } from '../../bytes.ts';
import { type Outcome, wordsOf } from '../command-stream.ts';
import type { LocalStream } from '../local-stream.ts';
import { failureOf, type FollowDeps, sourceStream } from './follow-deps.ts';
import { checkDatabase } from './key-copier.ts';
import type { SourceCommand } from './received-stream.ts';

const MULTI = wordsOf(['MULTI']);
const EXEC = wordsOf(['EXEC']);

/** An error shows this many bytes of a command's first argument. */
const SHOWN_BYTES = 100;

export class CommandApplier {
  private readonly deps: FollowDeps;
  private readonly stream: LocalStream;
  private failure: Error | undefined = undefined;

  constructor(deps: FollowDeps) {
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
    return commands.length === 1 ? this.send(first.database, first) : this.transaction(commands);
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

  private async transaction(commands: readonly SourceCommand[]): Promise<void> {
    const { stream } = this;
    let { database } = commands[0] as SourceCommand;
    const names = [...new Set(commands.map(({ name }) => name))].slice(0, 10).join(', ');
    const note = ({ error }: Outcome): void => {
      if (error === undefined || commands.some(({ harmlessError }) => harmlessError === error)) return;
      this.failure ??= failureOf(`cannot apply a transaction of the source (${names})`, error);
    };
    for (const command of commands) checkDatabase(this.deps, command.database);
    await stream.send(database, MULTI, note);
    for (const command of commands) {
      if (command.database !== database) await stream.send(undefined, wordsOf(['SELECT', command.database]), note);
      ({ database } = command);
      const busy = this.send(undefined, command);
      if (busy !== undefined) await busy;
    }
    await stream.send(undefined, EXEC, note);
  }

  private send(database: number | undefined, command: SourceCommand): Promise<void> | undefined {
    const { name, words, harmlessError } = command;
    checkDatabase(this.deps, command.database);
    // The words may be overwritten before the reply comes.
    const argument = words[1]?.slice(0, SHOWN_BYTES);
    return this.stream.send(database, words, ({ error }) => {
      if (error === undefined || error === harmlessError) return;
      const shown = argument === undefined ? name : `${name} ${JSON.stringify(latin1(argument))}`;
      this.failure ??= failureOf(`cannot apply the source's command ${shown}`, error);
    });
  }
}
