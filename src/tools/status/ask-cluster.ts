/** Asks one node for the others, then each node for its state, all at once. */

import { formatHostPort } from '../../config/cluster-options.ts';
import { type Clock, type Network, type Timers, messageOf } from '../../env/env.ts';
import { type Address, addressIn } from '../address.ts';
import { type Answer, ServerClient, type Login, inTime } from '../ask-server.ts';
import { RemoteError } from '../../migration/remote-server.ts';
import {
  type ClusterFacts,
  type Contact,
  fieldsIn,
  hasUntagged,
  hotKeysIn,
  infoCommand,
  isThere,
  keysIn,
  type Member,
  membersIn,
  type NodeFacts,
  numberIn,
  slowCommandsIn,
  slowReadersIn,
  stallIn,
  untaggedIn,
} from './node-facts.ts';

/** A node that needs longer for an answer is of no use to its clients either. */
const TIMEOUT_MS = 3_000;

/** Replies that wait for a client: below this it may just be slow for a moment. */
const UNREAD_BYTES = 4 * 2 ** 20;

/** The part of the slow log that is looked at. */
const SLOW = { count: 128, seconds: 60 };

export interface AskParts {
  readonly network: Network;
  readonly timers: Timers;
  readonly clock: Clock;
}

/** Rejects with an error for the operator if the node does not answer. */
export async function askCluster(parts: AskParts, first: Address, login: Login): Promise<ClusterFacts> {
  const asked = await withNode(parts, first, login, async (server) => ({
    cluster: fieldsIn(await server.call('CLUSTER', 'INFO').catch(whenRefused)),
    id: String(await server.call('CLUSTER', 'MYID').catch(whenRefused)),
    members: membersIn(await server.call('KV.MEMBERS').catch(whenRefused), login.tls !== undefined),
  }));
  if (asked.members.length === 0) return { cluster: new Map(), nodes: [await examine(parts, first, login, undefined)] };
  const nodes = asked.members.map((member) => examine(parts, addressIn(member.address), login, member));
  const isMember = asked.id === '' || asked.members.some(({ id }) => id === asked.id);
  return {
    cluster: asked.cluster,
    nodes: await Promise.all(nodes),
    outsider: isMember ? undefined : formatHostPort(first),
  };
}

/** The test has its own connection, so that a slow one does not make the node count as silent. */
async function examine(parts: AskParts, at: Address, login: Login, member: Member | undefined): Promise<NodeFacts> {
  const facts = await askNode(parts, at, login, member);
  if (facts.contact !== 'answers') return facts;
  // INFO needs no further right. An earlier release has no such section, and `shard` keeps the other shards out.
  const result = await withNode(parts, at, login, async (server) =>
    fieldsIn(await server.call('INFO', 'health', 'shard')).get('write_test'),
  ).catch(messageOf);
  return result === undefined || result === 'ok' || result === 'skipped' ? facts : { ...facts, writeFailure: result };
}

/** A node that is alone, or too busy, refuses these; whatever else is wrong with it shows in its own state. */
function whenRefused(error: unknown): Answer {
  if (error instanceof RemoteError && !/^(?:NOAUTH|WRONGPASS|NOPERM)/.test(error.message)) return '';
  throw error;
}

/** The node took the connection and said nothing: it is busy, or hangs. */
export class SilentNodeError extends Error {
  override readonly name = 'SilentNodeError';
}

/**
 * Never rejects: what went wrong is part of the facts. Members that others hold for dead are asked too: they may just be
 * too busy to answer in time.
 */
async function askNode(parts: AskParts, at: Address, login: Login, member: Member | undefined): Promise<NodeFacts> {
  const node = {
    address: member?.address ?? formatHostPort(at),
    member,
    slowReaders: [],
    slowCommands: [],
    slowSeconds: SLOW.seconds,
    hotKeys: [],
  };
  const failed = (contact: Contact, failure: string): NodeFacts => {
    const isGone = member !== undefined && member.status !== 'alive' && !member.isReachable && contact !== 'refuses';
    return { ...node, info: new Map(), contact, failure: isGone ? `it is ${member.status}` : failure };
  };
  try {
    return await withNode(parts, at, login, async (server) => {
      const info = fieldsIn(await server.callList(infoCommand(member)));
      const id = info.get('node_id');
      if (member !== undefined && !isThere({ member }) && id !== undefined && id !== member.id) {
        // Only these fields say something about the member.
        const claim = new Map([...info].filter(([name]) => name.startsWith('address_claimed')));
        return { ...failed('replaced', 'another node runs at its address'), info: claim, strangerKeys: keysIn(info) };
      }
      const isPiling = numberIn(info, 'client_recent_max_output_buffer') >= UNREAD_BYTES;
      const slowLog = ['SLOWLOG', 'GET', String(SLOW.count)];
      // A node of an older release cannot leave out the commands that only waited.
      const slow =
        (await server.callList([...slowLog, 'BLOCKING']).catch(whenRefused)) || (await server.callList(slowLog));
      return {
        ...node,
        info,
        clusterState: fieldsIn(await server.call('CLUSTER', 'INFO').catch(whenRefused)).get('cluster_state'),
        contact: 'answers',
        failure: undefined,
        slowReaders: isPiling ? slowReadersIn(await server.call('CLIENT', 'LIST'), UNREAD_BYTES) : [],
        ...slowCommandsIn(slow, parts.clock.wallMs(), SLOW),
        // Nodes of an older release know neither of these.
        stall: stallIn(await server.call('SLOWLOG', 'GET', '1', 'STALLS').catch(whenRefused), parts.clock.wallMs()),
        hotKeys: hotKeysIn(await server.call('KV.HOTKEYS').catch(whenRefused)),
        untagged: hasUntagged(info) ? untaggedIn(await server.call('KV.UNTAGGED').catch(whenRefused)) : [],
      };
    });
  } catch (error) {
    if (error instanceof RemoteError) return failed('refuses', messageOf(error));
    return failed(error instanceof SilentNodeError ? 'silent' : 'absent', messageOf(error));
  }
}

async function withNode<T>(
  { network, timers }: AskParts,
  at: Address,
  login: Login,
  ask: (server: ServerClient) => Promise<T>,
): Promise<T> {
  let server: ServerClient | undefined;
  let isOver = false;
  try {
    return await inTime(timers, TIMEOUT_MS, async () => {
      server = await ServerClient.connect(network, { ...at, connectMs: TIMEOUT_MS, tls: login.tls });
      // Otherwise it would stay open, and keep this process alive.
      if (isOver) server.close();
      await server.login(login);
      return ask(server);
    });
  } catch (error) {
    if (server === undefined || error instanceof RemoteError) throw error;
    throw new SilentNodeError(messageOf(error), { cause: error });
  } finally {
    isOver = true;
    server?.close();
  }
}
