/** Sends and handles the bus method CONSOLE (console/other-members.ts). */

import { copyOf } from '../util/bytes.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import type { ConsoleNode } from '../console/console-session.ts';
import { answerMember, type AskMember } from '../console/other-members.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** The page waits this long for a member that hangs but is not yet considered down. */
const CONSOLE_TIMEOUT_MS = 2_000;

export function connectConsole(node: ConsoleNode, calls: MemberCalls, view: ClusterView): AskMember {
  calls.serve(busMethod.CONSOLE, ({ message }, answer) => {
    void answerMember(node, message.payload).then((payload) => answer(payload));
  });
  return (member, payload) => {
    if (!view.isHealthy(member)) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const question = { method: busMethod.CONSOLE, payload };
      calls.ask(view.nameOf(member), question, (answer) => resolve(answer && copyOf(answer)), CONSOLE_TIMEOUT_MS);
    });
  };
}
