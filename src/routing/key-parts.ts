/** Runs a DEL or MSET of very many keys on their locked states, one part in each tick (commands/by-key.ts). */

import { partsByKey, replyOfParts, splittableKeys } from '../commands/by-key.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { Client } from '../dispatch/client.ts';
import { joinedRun, onlyRun, type Run } from '../dispatch/effects/run.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { MAX_STATE_BYTES } from '../keyspace/state/row-state.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import { writeLength } from '../repl/register/row-writes.ts';
import type { Lacking } from '../repl/transactions/transaction-run.ts';
import { MAX_ROWS } from '../repl/transactions/transaction.ts';
import { budget } from '../util/budget.ts';
import type { RanRows, RowCommand, RowHandler, States } from './row-handler.ts';
import { NO_UPLOADS, type WriteInParts } from './write-in-parts.ts';

const MAX_KEYS = 1_000_000;

/** A key takes up to half of this in the heap until its transaction has ended. */
const HEAP_BYTES_PER_KEY = 4_000;

const NO_STATES: States = new Map();

export class KeyParts {
  private readonly handler: RowHandler;
  private readonly client: Client;
  private readonly call: RowCommand;
  private readonly write: WriteInParts;
  /** The result for the attempt with this id. Without one, the command has to run as a whole. */
  private ended: { readonly id: Version; readonly result: RanRows | undefined } | undefined = undefined;

  /** Returns undefined unless the calls are one command with many keys. */
  static of(
    handler: RowHandler,
    client: Client,
    calls: readonly RowCommand[],
    write: WriteInParts,
  ): KeyParts | undefined {
    const [call] = calls;
    const { keyspace } = handler.server;
    // A linked key is deleted element by element, from a copy that is valid only in the tick of its states.
    if (call === undefined || calls.length > 1 || keyspace.linkedKeys.isOn) return undefined;
    const isLong = keyspace.areManyKeys(splittableKeys(call.command, call.args));
    return isLong ? new KeyParts(handler, client, call, write) : undefined;
  }

  private constructor(handler: RowHandler, client: Client, call: RowCommand, write: WriteInParts) {
    this.handler = handler;
    this.client = client;
    this.call = call;
    this.write = write;
  }

  /** Such a command may have more keys than other transactions. Its record must still fit into one message. */
  get maxRows(): number {
    return Math.max(MAX_ROWS, Math.min(MAX_KEYS, budget.heapBytes / HEAP_BYTES_PER_KEY));
  }

  /** Returns undefined if the caller must run the command in this tick. */
  resultOn(states: States): RanRows | Lacking | undefined {
    const { id } = this.write;
    if (this.ended?.id === id) return this.ended.result;
    return { load: async () => void (this.ended = { id, result: await this.run(states) }) };
  }

  /** It gives up on anything unusual, such as a large value or an error. */
  private async run(states: States): Promise<RanRows | undefined> {
    const { handler, client, call, write } = this;
    const { command, database } = call;
    const writes = new Map<RowName, Uint8Array | undefined>();
    const guess = (row: RowName): { value: Uint8Array | undefined } => ({
      value: (writes.has(row) ? writes : states).get(row),
    });
    const runs: Run[] = [];
    let bytes = 0;
    for (const args of partsByKey(command, call.args)) {
      await write.rest();
      const made = handler.runRows([{ command, args, database }], client, NO_STATES, ZERO_VERSION, { guess });
      if ('load' in made) await made.load();
      if (!('writes' in made) || onlyRun(made.ran).reply instanceof ErrorReply) return undefined;
      runs.push(onlyRun(made.ran));
      for (const [row, state] of made.writes) {
        writes.set(row, state);
        bytes += writeLength(row, state);
      }
    }
    if (bytes > MAX_STATE_BYTES)
      return { ran: handler.dropped(handler.large.tooLarge()), writes: new Map(), uploads: NO_UPLOADS };
    return { ran: [joinedRun(replyOfParts(command, runs), runs)], writes, uploads: NO_UPLOADS };
  }
}
