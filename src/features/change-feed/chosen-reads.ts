/** The reads of the change feed. They are at quorum whatever the policies say, so they show only chosen writes. */

import { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { RawReply, type Reply } from '../../commands/reply.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { DatabaseMark } from '../../keyspace/state/slot-marks.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';
import { marksOf } from '../../repl/replica/flush-core.ts';
import type { Client } from '../../dispatch/client.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import { type CommandHost, runAtQuorum, scanPrefix, throwIfError } from '../../dispatch/own-commands.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import { type KeyState, type Wanted, wireKeyState, wireWanted } from './key-state.ts';

export const NO_MAJORITY = 'NOQUORUM too few replicas have answered to read the changes';

const LINE_FEED = 10;

export interface ChosenReadsDeps extends CommandHost {
  readonly coordinator: Coordinator | undefined;
}

/** All methods reject with a `CommandError`. An instance serves one request, since its clients gather session state. */
export class ChosenReads {
  /** The size of the states that have been read. */
  bytes = 0;
  private readonly deps: ChosenReadsDeps;
  private readonly clients: Client[] = [];

  constructor(deps: ChosenReadsDeps) {
    this.deps = deps;
  }

  async key(database: number, key: string, wanted: Wanted): Promise<KeyState> {
    const words = Args.ofList(['kv.changeread', bytesOf(key), wireWanted.encode(wanted)]);
    const state = bulkOf(await runAtQuorum(this.deps, this.clientIn(database), words));
    this.bytes += state.length;
    return wireKeyState.decode(state);
  }

  async scan(
    database: number,
    cursor: number,
    prefix: string,
    count: number,
  ): Promise<{ next: number; keys: string[] }> {
    const { next, keys } = await scanPrefix(this.deps, this.clientIn(database), { prefix, cursor, count });
    return { next, keys: keys.map((key) => latin1(key)) };
  }

  flushMarkers(row: RowName): Promise<DatabaseMark[]> {
    const { coordinator, server } = this.deps;
    if (coordinator === undefined) return Promise.reject(new CommandError(NO_MAJORITY));
    return new Promise((resolve, reject) => {
      coordinator.read(row, 'none', coordinator.nowMs() + server.config.get('request-timeout'), (read) => {
        if (read.kind === 'done') resolve(marksOf(read.state));
        else reject(new CommandError(NO_MAJORITY));
      });
    });
  }

  private clientIn(database: number): Client {
    const client = (this.clients[database] ??= standInFor(this.deps.server, { isResp3: false, database }));
    client.cluster.choose(QUORUM);
    return client;
  }
}

/** The reply of a read that another node has run arrives encoded. */
export function bulkOf(reply: Reply): Uint8Array {
  throwIfError(reply);
  if (!(reply instanceof RawReply)) return reply as Uint8Array;
  const { bytes } = reply;
  if (latin1(bytes, 0, 1) === '-') throw new CommandError(latin1(bytes, 1, bytes.length - 2));
  return bytes.subarray(bytes.indexOf(LINE_FEED) + 1, -2);
}
