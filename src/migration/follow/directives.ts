/** Compares the defaults of series and filters (key-defaults.ts) at all members with those of a source. */

import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { type Option, OptionError } from '../../config/option.ts';
import { messageOf } from '../../env/env.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { DEFAULT_OPTIONS, defaultsAt, defaultsIn, type KeyDefaults } from '../key-defaults.ts';
import type { Endpoint, SourceConnections } from './source-connections.ts';

/** These decide which samples a series has. The others change only sizes and error rates. */
const ESSENTIAL = /^ts-(?!encoding|chunk-size-bytes)/;

export const FOLLOWER_DEFAULTS = method({
  name: 'FOLLOWER_DEFAULTS',
  number: 27,
  tag: 3,
  since: 'c29f7863',
  route: 'follower → all',
  purpose: 'report the directives that REPLICAOF compares with those of its source',
  timeoutMs: 5_000,
  request: wire.nothing,
  answer: wire.json<KeyDefaults>(),
});

export class DirectiveCheck {
  private readonly server: Server;
  private readonly peers: Peers;
  private readonly warned = new Set<string>();

  constructor(server: Server, peers: Peers) {
    this.server = server;
    this.peers = peers;
    peers.serve(FOLLOWER_DEFAULTS, () => defaultsIn(server.config));
  }

  /** With `isStrict` it rejects if an essential directive differs. It logs every other difference. */
  async compare(connections: SourceConnections, masters: readonly Endpoint[], isStrict: boolean): Promise<void> {
    const sources = masters.length > 0 ? masters : [connections.seed];
    const theirs = await Promise.all(sources.map((at) => this.ofSource(connections, at)));
    if (theirs.every((each) => Object.keys(each).length === 0)) return;
    // A write runs at any member, with that member's directives.
    for (const member of [this.peers.self, ...this.peers.others()]) {
      // A member of an earlier release does not answer, and has the initial values for series.
      const ours = (await this.peers.ask(member, FOLLOWER_DEFAULTS, null)) ?? {};
      const where = member === this.peers.self ? 'here' : `at the member ${member}`;
      for (const [i, source] of sources.entries()) {
        const found = differences(theirs[i] ?? {}, ours, where);
        const text = `the directives of ${formatHostPort(source)} differ: ${found.join(', ')}`;
        if (isStrict && found.some((each) => ESSENTIAL.test(each)))
          throw new Error(`${text}; give every node the values of the source`);
        if (found.length > 0) this.warn('new series or filters will not be like those of the source', text);
      }
    }
  }

  /** A managed service or a proxy may refuse CONFIG, or close the connection, and can be followed all the same. */
  private async ofSource(connections: SourceConnections, at: Endpoint): Promise<KeyDefaults> {
    try {
      return await defaultsAt((words) => connections.call(at, 0, words));
    } catch (error) {
      this.warn("cannot compare the directives ts-*, bf-* and cf-* with the source's", messageOf(error));
      return {};
    }
  }

  /** The follower compares again at each retry, which must not fill the log. */
  private warn(message: string, reason: string): void {
    if (!this.warned.has(reason)) this.server.env.log.warn(message, { reason });
    this.warned.add(reason);
  }
}

/** Each text begins with the name of its directive. */
function differences(theirs: KeyDefaults, ours: KeyDefaults, where: string): string[] {
  return [...DEFAULT_OPTIONS].flatMap(([name, option]) => {
    const [their, our = option.format(option.initial)] = [theirs[name], ours[name]];
    return their === undefined || isSame(option, their, our)
      ? []
      : [`${name} is "${their}" there and "${our}" ${where}`];
  });
}

function isSame(option: Option<unknown>, theirs: string, ours: string): boolean {
  // Redis rounds a fraction to six places when it shows it.
  if (theirs === Number(ours).toFixed(6)) return true;
  try {
    return option.format(option.parse([theirs], option.initial, false)) === ours;
  } catch (error) {
    if (error instanceof OptionError) return false;
    throw error;
  }
}
