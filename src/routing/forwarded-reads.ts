/**
 * Forwards a read that needs a large collection which this node lacks. The collection's coordinator runs the read as if
 * its own client had sent it. Numbers are big-endian.
 *
 * ```
 * request   u8 format (5) | u8 flags: 1 RESP3, 2 reads only this key, 4 level `one`, 8 takes streams, 16 compact,
 *             32 takes a ticket (long-answers.ts), 64 takes items that are encoded in RESP
 *           u32 length, the collection's row name | the command, as in codecs/forward-codec.ts
 * answer    as in codecs/forward-codec.ts; the version in "done" is the highest that the read has seen;
 *           with flag 8, which needs the feature `string-pieces`, the reply is wrapped as in remote-streams.ts
 * ```
 *
 * A request is valid if and only if its format and flags are known and no bytes remain. Otherwise decoding throws
 * `DamagedError`.
 *
 * Invariant: a forwarded read is not forwarded again.
 */

import type { Answer } from '../cluster/bus.ts';
import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { MAX_CARRIED_BYTES } from '../cluster/frame.ts';
import type { ForwardFailure, ForwardTask } from '../repl/forwarding/forward.ts';
import { ONE, QUORUM } from '../repl/coordinator/level.ts';
import { isRowName, type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { readFailureText, TOO_LONG_TO_SEND } from '../commands/errors-cluster.ts';
import {
  encodeForwardAnswer,
  type ForwardedCommand,
  type ForwardedOutcome,
  outcomeOnRow,
  readCommand,
  writeCommandTo,
} from './codecs/forward-codec.ts';
import { failedRun, onlyRun, type Ran, type Run } from '../dispatch/effects/run.ts';
import { needsOf, ranBytes } from './codecs/run-codec.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import type { RowCommand } from './row-handler.ts';
import type { Client } from '../dispatch/client.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import type { Server } from '../dispatch/server-state.ts';
import { asksForParts } from './large-values.ts';
import { isTicket, MAX_ANSWER_BYTES } from './long-answers.ts';

/** The first byte of a forwarded read. */
export const READ_FORMAT = 5;

const flag = { RESP3: 1, ALONE: 2, ONE: 4, STREAMS: 8, COMPACT: 16, TICKET: 32, ENCODED: 64 } as const;

/** Later tickets do not put the deadline off, so a read whose answers keep being lost ends. */
const MAX_PATIENT_TICKETS = 2;

export interface ForwardedRead {
  readonly isResp3: boolean;
  readonly isCompact: boolean;
  /** Whether the command reads no key other than `row`. */
  readonly isAlone: boolean;
  /** Whether any replica's copy may answer the read, because its consistency level is `one` or `available`. */
  readonly takesAnyCopy: boolean;
  /**
   * Whether long strings in the reply may be sent as streams, which the client's node pulls later (remote-streams.ts).
   */
  readonly mayStream: boolean;
  /** Whether the answer may be a ticket, with which the client's node fetches the real one. */
  readonly takesTicket: boolean;
  /** Whether the reply goes straight to a client, so that a long array may be encoded as it grows (commands/reply-rows.ts). */
  readonly takesEncoded: boolean;
  /** The large collection that the client's node lacks. */
  readonly row: RowName;
  readonly command: ForwardedCommand;
}

function encodeForwardedRead(read: ForwardedRead): Uint8Array {
  const { isResp3, isCompact, isAlone, takesAnyCopy, mayStream, row, command } = read;
  const out = new ByteWriter().compact(isCompact);
  const flags = (isResp3 ? flag.RESP3 : 0) | (isAlone ? flag.ALONE : 0) | (takesAnyCopy ? flag.ONE : 0);
  const long = (read.takesTicket ? flag.TICKET : 0) | (read.takesEncoded ? flag.ENCODED : 0);
  out.u8(READ_FORMAT).u8(flags | long | (mayStream ? flag.STREAMS : 0) | (isCompact ? flag.COMPACT : 0));
  out.name(row);
  writeCommandTo(out, command);
  return out.finish();
}

/**
 * Decodes a forwarded read. The command's arguments point into `payload`, so `payload` must not change while they are
 * in use. Throws `DamagedError`.
 */
function decodeForwardedRead(payload: Uint8Array): ForwardedRead {
  const from = new ByteReader(payload);
  if (from.u8() !== READ_FORMAT) throw new DamagedError('forwarded read has an unknown format');
  const flags = from.u8();
  if (flags >= 2 * flag.ENCODED) throw new DamagedError('forwarded read has unknown flags');
  const row = from.compact((flags & flag.COMPACT) !== 0).name();
  if (!isRowName(row)) throw new DamagedError('forwarded read has an invalid key');
  const command = readCommand(from, payload);
  from.finish();
  const has = (one: number): boolean => (flags & one) !== 0;
  return {
    isResp3: has(flag.RESP3),
    isCompact: from.isCompact,
    isAlone: has(flag.ALONE),
    takesAnyCopy: has(flag.ONE),
    mayStream: has(flag.STREAMS),
    takesTicket: has(flag.TICKET),
    takesEncoded: has(flag.ENCODED),
    row,
    command,
  };
}

export class ForwardedReads {
  private readonly runs: SeveralRowsDeps;
  private readonly server: Server;
  private readonly readSeveral: (client: Client, call: RowCommand, mayStream: boolean) => Promise<Run>;

  constructor(
    runs: SeveralRowsDeps,
    server: Server,
    readSeveral: (client: Client, call: RowCommand, mayStream: boolean) => Promise<Run>,
  ) {
    this.runs = runs;
    this.server = server;
    this.readSeveral = readSeveral;
  }

  /** Runs a read at the coordinator of `row`. Resolves to undefined if this node is the coordinator. */
  async forward(
    client: Client,
    command: ForwardedCommand,
    read: Pick<ForwardedRead, 'row' | 'isAlone' | 'takesAnyCopy' | 'mayStream'>,
    firstDeadlineMs: number,
  ): Promise<Run | undefined> {
    const { coordinator, forwarder, handler, streams, longAnswers, self, view } = this.runs;
    const { row, isAlone, takesAnyCopy } = read;
    const context = { keys: [row], stats: this.server.stats.commands };
    for (let deadlineMs = firstDeadlineMs, tickets = 0; ;) {
      const target = forwarder.coordinatorOf(slotOfRow(row));
      if (target === self) return undefined;
      const isCompact = needsOf(view, target) !== undefined;
      const takesTicket = isCompact && view.supports(target, 'long-answers');
      const needs: ForwardTask['needs'] = takesTicket ? 'long-answers' : needsOf(view, target);
      const mayStream = read.mayStream && (takesTicket || handler.large.isOn);
      const takesEncoded = takesTicket && client.encode !== undefined;
      const form = { isResp3: client.protocol === 3, isCompact, mayStream, takesTicket, takesEncoded };
      const payload = encodeForwardedRead({ ...read, ...form, command });
      const outcomeIn = (answer: Uint8Array): ForwardedOutcome<Ran> =>
        outcomeOnRow(new ByteReader(answer).compact(isCompact), context, false);
      const fetch = async (ticket: Uint8Array): Promise<ForwardedOutcome<Ran>> => {
        const answer = await longAnswers.fetch(ticket);
        // The time that the other node has worked does not count against an attempt at the next one.
        if (++tickets <= MAX_PATIENT_TICKETS) deadlineMs = this.runs.deadlineMs();
        return answer === undefined ? { kind: 'uncertain' } : outcomeIn(answer);
      };
      const outcome = await new Promise<ForwardedOutcome<Ran> | { kind: ForwardFailure } | undefined>((resolve) => {
        const task = {
          needs,
          answered: (bytes: Uint8Array, start: number, end: number): void => {
            const answer = bytes.subarray(start, end);
            resolve(isTicket(answer) ? fetch(answer) : outcomeIn(answer));
          },
          runHere: () => resolve(undefined),
          failed: (kind: ForwardFailure) => resolve({ kind }),
        };
        forwarder.forward(target, row, payload, task, deadlineMs);
      });
      if (outcome === undefined) return undefined;
      if (outcome.kind === 'done') {
        if (isAlone) client.cluster.noteRead(row, outcome.version, takesAnyCopy);
        else client.cluster.noteSeen(outcome.version);
        const run = onlyRun(outcome.result);
        if (mayStream) run.reply = streams.restore(run.reply);
        return run;
      }
      // A read is safe to repeat, so an uncertain one is retried until the deadline.
      const isLast = outcome.kind !== 'uncertain' || coordinator.nowMs() >= deadlineMs;
      if (isLast) return failedRun(readFailureText(outcome.kind));
    }
  }

  /** Runs a read that another node has forwarded. Throws `DamagedError`. */
  serve(
    payload: Uint8Array,
    resolve: (commands: readonly ForwardedCommand[]) => readonly RowCommand[] | undefined,
    answer: Answer,
  ): void {
    const read = decodeForwardedRead(payload);
    const { isResp3, isCompact, isAlone, mayStream, takesTicket, command } = read;
    const [call] = resolve([command]) ?? [];
    if (call === undefined || call.command.access !== 'read')
      throw new DamagedError('forwarded read is not a read command that this node knows');
    const standIn = standInFor(this.server, { isResp3, database: call.database });
    if (read.takesEncoded) standIn.encode = this.server.encodeReplies;
    const made = isAlone ? this.readAlone(standIn, call, read) : this.readSeveral(standIn, call, mayStream);
    const encoded = made.then((run) => {
      const isTooLong = asksForParts(run.reply) || ranBytes(run) > (takesTicket ? MAX_ANSWER_BYTES : MAX_CARRIED_BYTES);
      if (isTooLong) discardStreams(run.reply);
      else if (mayStream) run.reply = this.runs.streams.keep(run.reply);
      if (!isTooLong) this.server.publisher.announce(run, isCompact);
      const told = isTooLong ? failedRun(TOO_LONG_TO_SEND) : run;
      return encodeForwardAnswer(standIn.cluster.session.highest, told, isCompact);
    });
    void (takesTicket ? this.runs.longAnswers.offer(encoded) : encoded).then((bytes) => answer(bytes));
  }

  private readAlone(client: Client, call: RowCommand, { row, takesAnyCopy, mayStream }: ForwardedRead): Promise<Run> {
    const run = this.runs.part(client, call.command, call.args, row);
    run.level = takesAnyCopy ? ONE : QUORUM;
    run.mayBeLong = true;
    run.mayStream = mayStream;
    run.read();
    return run.whenEnded();
  }
}
