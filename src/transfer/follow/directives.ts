/**
 * Compares the defaults of series and filters with those of a source. Redis replicates the bare command that creates
 * such a key, so a follower with other defaults builds another key.
 */

import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../cluster/wire.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { filterOptions } from '../../config/filter-options.ts';
import { type Option, OptionError } from '../../config/option.ts';
import { seriesOptions } from '../../config/series-options.ts';
import { messageOf } from '../../env/env.ts';
import type { Server } from '../../run/server-state.ts';
import type { Endpoint, SourceConnections } from './source-connections.ts';

const OPTIONS = new Map<string, Option<unknown>>(Object.entries({ ...seriesOptions, ...filterOptions }));

/** Redis before version 7 takes only one pattern at a time. */
const PATTERNS = ['ts-*', 'bf-*', 'cf-*'];

/** These decide which samples a series has. The others change only sizes and error rates. */
const ESSENTIAL = /^ts-(?!encoding|chunk-size-bytes)/;

/** The values by name, as CONFIG GET shows them. */
type Directives = Readonly<Record<string, string>>;

export const FOLLOWER_DEFAULTS = method({
  name: 'FOLLOWER_DEFAULTS',
  number: 27,
  tag: 3,
  since: 'next',
  route: 'follower → all',
  purpose: 'report the directives that REPLICAOF compares with those of its source',
  timeoutMs: 5_000,
  request: wire.nothing,
  answer: wire.json<Directives>(),
});

export class DirectiveCheck {
  private readonly server: Server;
  private readonly peers: Peers;
  private readonly warned = new Set<string>();

  constructor(server: Server, peers: Peers) {
    this.server = server;
    this.peers = peers;
    peers.serve(FOLLOWER_DEFAULTS, () => Object.fromEntries(server.config.matching([...OPTIONS.keys()])));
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
  private async ofSource(connections: SourceConnections, at: Endpoint): Promise<Directives> {
    const directives: Record<string, string> = {};
    try {
      for (const pattern of PATTERNS) {
        const reply = await connections.call(at, 0, ['CONFIG', 'GET', pattern]);
        const words = Array.isArray(reply) ? reply.map((word) => String(word ?? '')) : [];
        for (let i = 0; i + 1 < words.length; i += 2) directives[words[i] as string] = words[i + 1] as string;
      }
    } catch (error) {
      this.warn("cannot compare the directives ts-*, bf-* and cf-* with the source's", messageOf(error));
    }
    return directives;
  }

  /** The follower compares again at each retry, which must not fill the log. */
  private warn(message: string, reason: string): void {
    if (!this.warned.has(reason)) this.server.env.log.warn(message, { reason });
    this.warned.add(reason);
  }
}

/** Each text begins with the name of its directive. */
function differences(theirs: Directives, ours: Directives, where: string): string[] {
  return [...OPTIONS].flatMap(([name, option]) => {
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
