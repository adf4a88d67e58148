/** Asks the target for what target-limits.ts decides by. */

import { type Env, messageOf } from '../../env/env.ts';
import type { ServerAddress } from '../../migration/remote-server.ts';
import { inTime } from '../ask-server.ts';
import { NodeConnection, NodeError } from '../backup/node-connection.ts';
import { fieldsIn, isThere } from '../status/node-facts.ts';
import type { Info, Server } from './backlog.ts';
import { kvorumServersOf, type SourceServer } from './source-servers.ts';
import { checkKvorumTarget, checkRedisTarget, REDIS_SETTINGS } from './target-limits.ts';

/** The application may be waiting meanwhile. */
const MEMBER_MS = 3_000;

export async function serverAt(connection: NodeConnection, ...sections: readonly string[]): Promise<Server> {
  return { address: connection.address, info: fieldsIn(String(await connection.read('INFO', ...sections))) };
}

export class TargetCheck {
  private readonly env: Pick<Env, 'clock' | 'timers' | 'network'>;
  private readonly target: ServerAddress;
  private readonly print: (line: string) => void;
  /** The members of a Kvorum that have answered so far. */
  private members: readonly SourceServer[] | undefined = undefined;

  constructor(env: TargetCheck['env'], target: ServerAddress, print: (line: string) => void) {
    this.env = env;
    this.target = target;
    this.print = print;
  }

  /** Rejects if the target has dropped data, or would drop or refuse some once it is promoted. */
  async run(connection: NodeConnection): Promise<void> {
    const server = await serverAt(connection);
    if (!server.info.has('kvorum_version')) checkRedisTarget(server, await settingsAt(connection));
    else for (const each of [...(await this.askMembers()), server]) checkKvorumTarget(each, this.env.clock.wallMs());
  }

  /** Each member has its own limits. A cut-over needs only the one that follows, so the others may be out of reach. */
  private async askMembers(): Promise<Server[]> {
    const { env, target } = this;
    const unchecked = (who: string, error: unknown): [] => {
      this.print(`the limits of ${who} could not be checked: ${messageOf(error)}`);
      return [];
    };
    this.members ??= await kvorumServersOf(env.network, target).then(
      (all = []) => all.filter(({ member }) => member !== undefined && isThere({ member })),
      (error: unknown) => unchecked('the other members', error),
    );
    const asked = this.members.map(async (member) => {
      const connection = new NodeConnection(env, member, target);
      try {
        return [await inTime(env.timers, MEMBER_MS, () => serverAt(connection, 'default', 'shard'))];
      } catch (error) {
        this.members = this.members?.filter((each) => each !== member);
        return unchecked(connection.address, error);
      } finally {
        connection.close();
      }
    });
    return (await Promise.all(asked)).flat();
  }
}

/** Returns none if the server does not allow CONFIG GET. */
async function settingsAt(connection: NodeConnection): Promise<Info> {
  const reply = await connection.readOnce(['CONFIG', 'GET', ...REDIS_SETTINGS]).catch((error: unknown) => {
    if (error instanceof NodeError && error.isAnswer) return [];
    throw error;
  });
  const words = Array.isArray(reply) ? reply.map(String) : [];
  return new Map(words.flatMap((name, i) => (i % 2 === 0 ? [[name, words[i + 1] ?? '']] : [])));
}
