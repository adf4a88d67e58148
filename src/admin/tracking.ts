/** CLIENT TRACKING, CLIENT CACHING, CLIENT GETREDIR, CLIENT TRACKINGINFO. */

import { latin1 } from '../util/bytes.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import { redirectOf } from '../dispatch/client-list.ts';
import type { ServerContext } from './server-command.ts';
import { CommandError, NOT_AN_INTEGER } from '../commands/errors.ts';
import { INT64_MIN } from '../commands/number.ts';
import { MapReply, OK, type Reply, SetReply } from '../commands/reply.ts';
import { integerOf, syntaxError } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { type RemoteRedirect, Tracking } from '../dispatch/pubsub/tracking.ts';
import { oneServerFor } from '../dispatch/emulation.ts';
import { isOfMachine } from '../dispatch/client-ids.ts';

const OTHER_BROADCAST =
  "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.";
const OTHER_OPTION =
  "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.";
const NO_SUCH_CLIENT = 'ERR The client ID you want redirect to does not exist';
const NOT_CACHING =
  'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled';

/** The options of CLIENT TRACKING. */
interface TrackingWords {
  readonly mode: string;
  readonly tracking: Tracking;
  readonly prefixes: readonly string[];
}

/** Parses the options from argument 3 on. Throws `CommandError`. */
function trackingWords(args: Args, mayExist: (id: number) => boolean, remote?: RemoteRedirect): TrackingWords {
  const tracking = new Tracking(remote);
  const prefixes: string[] = [];
  for (let i = 3; i < args.count; i++) {
    const name = args.upper(i);
    const hasNext = i + 1 < args.count;
    if (name === 'REDIRECT' && hasNext) {
      if (tracking.redirect !== 0) {
        throw new CommandError('ERR A client can only redirect to a single other client');
      }
      const id = integerOf(args, ++i, NOT_AN_INTEGER, INT64_MIN);
      if (!mayExist(id)) throw new CommandError(NO_SUCH_CLIENT);
      tracking.redirect = id;
    } else if (name === 'BCAST') tracking.isBroadcast = true;
    else if (name === 'OPTIN') tracking.isOptIn = true;
    else if (name === 'OPTOUT') tracking.isOptOut = true;
    else if (name === 'NOLOOP') tracking.isNoLoop = true;
    else if (name === 'PREFIX' && hasNext) prefixes.push(latin1(args.at(++i)));
    else throw syntaxError();
  }
  return { mode: args.upper(2), tracking, prefixes };
}

export function setTracking(_view: View, args: Args, context: ServerContext): Reply | Promise<Reply> {
  const { client, server } = context;
  const cluster = oneServerFor(client, server);
  const words = trackingWords(args, (id) => server.clients.has(id) || (cluster !== undefined && !isOfMachine(id)));
  const { redirect } = words.tracking;
  if (cluster === undefined || redirect === 0 || server.clients.has(redirect)) return switchTracking(words, context);
  const kept = args.copy();
  return cluster.findRedirect(redirect).then((remote) => {
    if (remote === undefined) throw new CommandError(NO_SUCH_CLIENT);
    return client.connection.isOpen
      ? switchTracking(
          trackingWords(kept, () => true, remote),
          context,
        )
      : OK;
  });
}

function switchTracking(
  { mode, tracking, prefixes }: TrackingWords,
  { client, server }: ServerContext,
): Reply | Promise<Reply> {
  if (mode === 'OFF') {
    server.tracking.end(client);
    return OK;
  }
  if (mode !== 'ON') throw syntaxError();
  checkTracking(client.tracking, tracking, prefixes);
  const known = client.tracking;
  if (known !== undefined) {
    for (const prefix of known.prefixes) tracking.prefixes.add(prefix);
    tracking.mayRemember = known.mayRemember;
  }
  client.tracking = tracking;
  server.tracking.clients.add(client);
  const { isBroadcast } = tracking;
  if (isBroadcast) {
    // Without prefixes it applies to every key.
    const isAny = prefixes.length === 0 && tracking.prefixes.size === 0;
    server.tracking.addPrefixes(client, tracking, isAny ? [''] : prefixes);
  }
  const { shared } = server.tracking;
  const begin = (): Reply => {
    tracking.mayRemember ||= isBroadcast;
    return OK;
  };
  return shared?.isShared === true ? shared.start().then(begin) : begin();
}

/** Throws `CommandError`. */
function checkTracking(before: Tracking | undefined, asked: Tracking, prefixes: readonly string[]): void {
  const { isBroadcast, isOptIn, isOptOut } = asked;
  if (!isBroadcast && prefixes.length > 0) {
    throw new CommandError('ERR PREFIX option requires BCAST mode to be enabled');
  }
  if (before !== undefined && before.isBroadcast !== isBroadcast) throw new CommandError(OTHER_BROADCAST);
  if (isBroadcast && (isOptIn || isOptOut)) {
    throw new CommandError('ERR OPTIN and OPTOUT are not compatible with BCAST');
  }
  if (isOptIn && isOptOut) throw new CommandError("ERR You can't specify both OPTIN mode and OPTOUT mode");
  if (before !== undefined && ((isOptIn && before.isOptOut) || (isOptOut && before.isOptIn))) {
    throw new CommandError(OTHER_OPTION);
  }
  checkPrefixes([...(before?.prefixes ?? [])], prefixes);
}

/** Prefixes of a client must not overlap. Throws `CommandError`. */
function checkPrefixes(known: readonly string[], prefixes: readonly string[]): void {
  const overlap = (one: string, other: string): boolean => one.startsWith(other) || other.startsWith(one);
  // In sorted order a prefix is followed by the strings that begin with it. This spares comparing all pairs.
  const sorted = [...known, ...prefixes].sort();
  const overlaps = new Set<string>();
  let shortest: string | undefined;
  for (const each of sorted) {
    if (shortest !== undefined && each.startsWith(shortest)) overlaps.add(shortest).add(each);
    else shortest = each;
  }
  for (const [i, prefix] of prefixes.entries()) {
    if (!overlaps.has(prefix)) continue;
    const existing = known.find((each) => overlap(each, prefix));
    if (existing !== undefined) throw overlapping(prefix, `an existing prefix '${existing}'`);
    const provided = prefixes.slice(i + 1).find((each) => overlap(each, prefix));
    if (provided !== undefined) throw overlapping(prefix, `another provided prefix '${provided}'`);
  }
}

function overlapping(prefix: string, other: string): CommandError {
  return new CommandError(
    `ERR Prefix '${prefix}' overlaps with ${other}. Prefixes for a single client must not overlap.`,
  );
}

export function setCaching(_view: View, args: Args, { client }: ServerContext): Reply {
  const { tracking } = client;
  if (tracking === undefined) throw new CommandError(NOT_CACHING);
  const word = args.upper(2);
  if (word === 'YES') {
    if (!tracking.isOptIn) {
      throw new CommandError('ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.');
    }
  } else if (word === 'NO') {
    if (!tracking.isOptOut) {
      throw new CommandError('ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.');
    }
  } else throw syntaxError();
  tracking.isNamed = true;
  return OK;
}

export function trackingInfo(_view: View, _args: Args, { client, server }: ServerContext): Reply {
  const { tracking } = client;
  const flags = tracking === undefined ? ['off'] : flagsOf(tracking, server);
  const prefixes = [...(tracking?.prefixes ?? [])].filter((prefix) => prefix !== '' || tracking?.isBroadcast === true);
  return new MapReply([
    ['flags', new SetReply(flags)],
    ['redirect', redirectOf(client)],
    ['prefixes', prefixes.map((prefix) => Buffer.from(prefix, 'latin1'))],
  ]);
}

function flagsOf(tracking: Tracking, server: Server): string[] {
  const flags = ['on'];
  if (tracking.isBroadcast) flags.push('bcast');
  if (tracking.isOptIn) flags.push('optin');
  if (tracking.isOptIn && tracking.isNamed) flags.push('caching-yes');
  if (tracking.isOptOut) flags.push('optout');
  if (tracking.isOptOut && tracking.isNamed) flags.push('caching-no');
  if (tracking.isNoLoop) flags.push('noloop');
  const isGone = tracking.remote === undefined ? !server.clients.has(tracking.redirect) : tracking.isBroken;
  if (tracking.redirect !== 0 && isGone) flags.push('broken_redirect');
  return flags;
}
