/**
 * The called end of connections from other centres: KV.LINK HELLO, PROVE and CALL (session-key.ts).
 *
 * The calls of a connection run concurrently, so that one fsync or one round to the replicas serves many of them. Their
 * answers are therefore pushed, in the order of the calls, and the commands themselves have no replies.
 */

import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { CommandError } from '../commands/errors.ts';
import { messageOf } from '../env/env.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import type { Client } from '../dispatch/client.ts';
import { concatBytes, copyOf, utf8 } from '../util/bytes.ts';
import { defaultName, peerOf, withPeer } from './centre-record.ts';
import { answerKind } from './channel.ts';
import type { LinkDeps } from './link-deps.ts';
import {
  callKind,
  encodeRowsAnswer,
  type GreetCall,
  readGreetCall,
  readRowsCall,
  Refusal,
  type RowsCall,
  writeGreeting,
} from './messages.ts';
import { LINK_PROTOCOL, NONCE_BYTES, SessionKey } from './session-key.ts';
import { answerForCentre, encodeDifferences, readQuestion } from './trees.ts';

/** A sender stays below this many unanswered calls (sender.ts). */
const MAX_CALLS = 2_048;

const OTHER_CENTRE =
  'another centre answers at that address. If the linked one has lost its data, use KV.LINK FORGET and add it again';

interface Session {
  key: SessionKey;
  /** The key of `link-secret-previous`, which the caller may prove instead. */
  readonly previous: SessionKey | undefined;
  isProven: boolean;
  /** The caller, once its greeting has been accepted. */
  peer: CentreId | undefined;
  calls: number;
  /** Resolves when all calls so far have been answered. */
  answered: Promise<void>;
}

export class Receiver {
  /** For each peer, the rows that this node has merged, and the conflicts in them. */
  readonly counts = new Map<CentreId, { rows: number; conflicts: number }>();
  private readonly deps: LinkDeps;
  private readonly sessions = new WeakMap<Client, Session>();

  constructor(deps: LinkDeps) {
    this.deps = deps;
  }

  /** Returns this side's nonce. Throws `CommandError`. */
  hello(client: Client, version: string, callerNonce: Uint8Array): Uint8Array {
    const { config, env } = this.deps.server;
    if (version !== LINK_PROTOCOL || callerNonce.length !== NONCE_BYTES) {
      throw new CommandError('ERR unknown version of the protocol between centres');
    }
    const calledNonce = env.random.bytes(NONCE_BYTES);
    const [key, previous] = config
      .secrets('link-secret')
      .map((secret) => new SessionKey({ secret, callerNonce, calledNonce, isCaller: false }));
    if (key === undefined) throw new CommandError('ERR link-secret is not set on this node');
    if (config.get('link-tls') && !client.connection.portKind.isTls) {
      throw new CommandError('ERR link-tls is set, so links must use tls-port');
    }
    this.sessions.set(client, {
      key,
      previous,
      isProven: false,
      peer: undefined,
      calls: 0,
      answered: Promise.resolve(),
    });
    return calledNonce;
  }

  /** Throws `CommandError`. */
  prove(client: Client, proof: Uint8Array): void {
    const session = this.sessions.get(client);
    if (session === undefined) throw new CommandError('ERR KV.LINK HELLO must come first');
    if (!session.isProven && session.previous?.fits(proof) === true) session.key = session.previous;
    this.open(client, session, proof);
    session.isProven = true;
    // This lifts the limits on the size of requests. The client still may not run commands without AUTH.
    client.connection.authenticated = true;
  }

  /** Throws `CommandError`. */
  call(client: Client, sealed: Uint8Array): void {
    const session = this.sessions.get(client);
    if (session?.isProven !== true) throw new CommandError('ERR KV.LINK PROVE must come first');
    const { connection } = client;
    connection.setReplyMode('off');
    const call = new ByteReader(copyOf(this.open(client, session, sealed)));
    if (++session.calls > MAX_CALLS) {
      connection.close();
      return;
    }
    const answer = this.answer(client, session, call).then(
      (fields) => concatBytes(Uint8Array.of(answerKind.DONE), fields),
      (error: unknown) => {
        const kind = error instanceof Refusal ? answerKind.REFUSED : answerKind.FAILED;
        return concatBytes(Uint8Array.of(kind), utf8(messageOf(error)));
      },
    );
    session.answered = session.answered.then(async () => {
      connection.push([session.key.seal(await answer)]);
      session.calls--;
    });
  }

  private open(client: Client, session: Session, sealed: Uint8Array): Uint8Array {
    try {
      return session.key.open(sealed);
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.sessions.delete(client);
      client.connection.closeAfterReply();
      throw new CommandError('ERR the two centres have different values of link-secret');
    }
  }

  private async answer(client: Client, session: Session, call: ByteReader): Promise<Uint8Array> {
    const kind = call.u8();
    if (kind === callKind.GREET) return await this.greet(client, session, readGreetCall(call));
    const { peer } = session;
    if (peer === undefined) throw new Error('it has not accepted the greeting of this centre');
    if (kind === callKind.ROWS) return await this.merge(peer, readRowsCall(call));
    if (kind === callKind.COMPARE) return encodeDifferences(await answerForCentre(this.deps, readQuestion(call)));
    throw new DamagedError('unknown call between centres');
  }

  private async greet({ connection }: Client, session: Session, call: GreetCall): Promise<Uint8Array> {
    const { records, greetings, server, site } = this.deps;
    const { expected, dialled, offered, greeting } = call;
    const { id } = greeting.record;
    // The caller would otherwise stay with a node that cannot merge its rows, while the other nodes could.
    if (site.isInMinority) throw new Error('it cannot reach a majority of the nodes of its cluster');
    // A node that was never linked must not get a record, and lose its way back to earlier releases, by a stray call.
    if (expected !== 0 && server.keyspace.features.isOn('linked')) await records.load();
    if (expected !== 0 && expected !== records.known?.id) throw new Refusal(OTHER_CENTRE);
    try {
      await greetings.accept(greeting, (record) => {
        const name = offered !== '' && record.name === defaultName(record.id) ? offered : record.name;
        const learns = dialled === connection.local && peerOf(record, id)?.given.length === 0;
        return withPeer({ ...record, name }, id, learns ? { learned: greeting.addresses } : {});
      });
      session.peer = id;
    } catch (error) {
      session.peer = undefined;
      // From the answer, the caller arrives at the same objection, and words it for its own operator.
      if (!(error instanceof Refusal)) throw error;
    }
    return writeGreeting(new ByteWriter(), greetings.own(await records.load(), connection.local)).finish();
  }

  private async merge(from: CentreId, { beat, agreed, rows }: RowsCall): Promise<Uint8Array> {
    const { deps } = this;
    const record = await deps.records.load();
    const peer = peerOf(record, from);
    if (peer?.isReady !== true || peer.isPaused || record.isRestored) {
      const refused = rows.map((_, index) => ({ index, reason: 'the other centre does not accept keys now' }));
      return encodeRowsAnswer({ beat: record.durableBeat, refused });
    }
    deps.greetings.see(from, beat);
    const outcomes = await Promise.all(rows.map(({ row, payload }) => deps.rows.merge(row, payload, { from, agreed })));
    const counts = this.counts.get(from) ?? { rows: 0, conflicts: 0 };
    this.counts.set(from, counts);
    const refused: { index: number; reason: string }[] = [];
    for (const [index, outcome] of outcomes.entries()) {
      if ('refused' in outcome) refused.push({ index, reason: outcome.refused });
      else {
        counts.rows++;
        counts.conflicts += outcome.conflicts;
      }
    }
    return encodeRowsAnswer({ beat: await deps.secure(), refused });
  }
}
