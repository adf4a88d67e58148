/**
 * The bus method CONSOLE, with which the console shows the state of other members. The member runs the commands as the
 * logged-in user, whether or not it has a console of its own.
 *
 * The request is a `MemberRequest` in JSON. The answer is the JSON of a value for each command, or of one `Failure`.
 */

import { textOf, utf8 } from '../util/bytes.ts';
import type { MemberId } from '../cluster/member.ts';
import { messageOf } from '../env/env.ts';
import type { Batch, Failure, Value } from './api.ts';
import { type ConsoleSession, type ConsoleNode, isFailure, withSession } from './console-session.ts';
import { httpStatus, Refusal } from './refusal.ts';

/** Resolves to undefined if the member is unreachable or too slow, or runs a release without the method. */
export type AskMember = (member: MemberId, payload: Uint8Array) => Promise<Uint8Array | undefined>;

interface MemberRequest {
  readonly user: string;
  /** The addresses of the browser's connection, for protected mode and CLIENT LIST. */
  readonly peer: string;
  readonly local: string;
  readonly batch: Batch;
}

/** Runs a batch on the member that it names. Throws `Refusal`. */
export async function runAtMember(ask: AskMember, { client }: ConsoleSession, batch: Batch): Promise<readonly Value[]> {
  const { peer, local } = client.connection;
  const request: MemberRequest = { user: client.user, peer, local, batch };
  const answer = await ask(batch.member ?? 0, utf8(JSON.stringify(request)));
  if (answer === undefined) {
    throw new Refusal(httpStatus.UNAVAILABLE, 'ERR the node does not answer, or runs a release without the console');
  }
  const values = JSON.parse(textOf(answer)) as readonly Value[] | Failure;
  if (isFailure(values)) throw new Refusal(httpStatus.UNAVAILABLE, values.error);
  return values;
}

/** Returns the answer to another member's request. Never rejects. */
export async function answerMember(node: ConsoleNode, payload: Uint8Array): Promise<Uint8Array> {
  try {
    const request = JSON.parse(textOf(payload)) as MemberRequest;
    const values = await withSession(node, request, (session) => {
      const { users } = node.server;
      const user = users.find(request.user);
      // Until a node has read its cluster's users, those of its own configuration may have more rights.
      if (user?.isOn !== true || users.isTentative) throw new Error('NOAUTH the node does not know this user yet');
      users.become(session.client, user);
      return session.run(request.batch);
    });
    return utf8(JSON.stringify(values));
  } catch (error) {
    return utf8(JSON.stringify({ error: messageOf(error) } satisfies Failure));
  }
}
