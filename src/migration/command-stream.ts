/** Where commands go that bring data in: this node itself (local-stream.ts) or a server on the network (remote-server.ts). */

export type Word = string | number | Uint8Array;

/** The words of a command as they are sent. */
export function wordsOf(words: readonly Word[]): Uint8Array[] {
  return words.map((word) => (word instanceof Uint8Array ? word : Buffer.from(String(word))));
}

/** The reply to a command, as far as an import needs it. */
export interface Outcome {
  /** The text of an error reply. Undefined if it was none. */
  readonly error: string | undefined;
  /** If the error is that of a command within EXEC: the position of that command. */
  readonly errorAt?: number;
  /** The command replied with nothing, as SET NX does if the key exists. */
  readonly isNull: boolean;
}

export interface CommandStream {
  /**
   * Runs a command after those before it; `words` are copied. Calls `done` once with its outcome. `database`: default
   * that of the command before, or of a SELECT. A promise: the stream is full, send nothing more until it resolves.
   */
  send(
    database: number | undefined,
    words: readonly Uint8Array[],
    done: (outcome: Outcome) => void,
  ): Promise<void> | undefined;
  /** Resolves when all commands have their replies. Rejects if some never get one. */
  drain(): Promise<void>;
}

/** The outcome of one command. */
export async function outcomeOf(
  stream: CommandStream,
  database: number,
  words: readonly Uint8Array[],
): Promise<Outcome> {
  let outcome: Outcome | undefined;
  await stream.send(database, words, (each) => {
    outcome = each;
  });
  await stream.drain();
  if (outcome === undefined) throw new Error('a command has no reply');
  return outcome;
}
