/**
 * The bus method CONSOLE, with which the console shows the state of other members. The member runs the commands as the
 * logged-in user, whether or not it has a console of its own.
 */

import { messageOf } from '../env/env.ts';
import type { Batch, Failure, Value } from './api.ts';
import { type ConsoleSession, type ConsoleNode, isFailure, withSession } from './console-session.ts';
import { httpStatus, Refusal } from './refusal.ts';
import { method } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';
import type { Server } from '../dispatch/server-state.ts';

interface MemberRequest {
  readonly user: string;
  /** The addresses of the browser's connection, for protected mode and CLIENT LIST. */
  readonly peer: string;
  readonly local: string;
  readonly batch: Batch;
}

/** The page waits for the timeout if a member hangs but is not yet considered down. */
export const CONSOLE = method({
  name: 'CONSOLE',
  number: 112,
  since: '9acbb08',
  route: 'node of the web console → member',
  purpose: 'run the commands of the logged-in user, such as INFO',
  timeoutMs: 2_000,
  request: wire.json<MemberRequest>(),
  answer: wire.json<readonly Value[] | Failure>(),
});

/** Runs a batch on the member that it names. Throws `Refusal`. */
export async function runAtMember(
  { peers, cluster }: Server,
  { client }: ConsoleSession,
  batch: Batch,
): Promise<readonly Value[]> {
  const { peer, local } = client.connection;
  const request: MemberRequest = { user: client.user, peer, local, batch };
  const { member = 0 } = batch;
  const values = cluster?.isHealthy(member) === true ? await peers?.ask(member, CONSOLE, request) : undefined;
  if (values === undefined) {
    throw new Refusal(httpStatus.UNAVAILABLE, 'ERR the node does not answer, or runs a release without the console');
  }
  if (isFailure(values)) throw new Refusal(httpStatus.UNAVAILABLE, values.error);
  return values;
}

/** Returns the answer to another member's request. Never rejects. */
export async function answerMember(node: ConsoleNode, request: MemberRequest): Promise<readonly Value[] | Failure> {
  try {
    return await withSession(node, request, (session) => {
      const { users } = node.server;
      const user = users.find(request.user);
      // Until a node has read its cluster's users, those of its own configuration may have more rights.
      if (user?.isOn !== true || users.isTentative) throw new Error('NOAUTH the node does not know this user yet');
      users.become(session.client, user);
      return session.run(request.batch);
    });
  } catch (error) {
    return { error: messageOf(error) };
  }
}
