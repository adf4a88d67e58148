/** Where the walk's rules do not hold, and why. An entry that no longer applies fails the walk. */

import type { Rule } from './rules.ts';

export interface Exception {
  /** Each pattern is matched against the counted command, as cases.ts writes it, and must excuse something. */
  readonly commands: readonly RegExp[];
  /** Is matched against the shape and the way, such as `5 multi+writer`. The default is everywhere. */
  readonly where?: RegExp;
  readonly rules: readonly Rule[];
  readonly why: string;
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    commands: [/^JSON\./],
    rules: ['bytesRead', 'bytesWritten', 'bytesSent'],
    why: 'A document is stored and replicated as one value (docs/json.md).',
  },
  {
    commands: [/^RENAME /, /^RENAMENX /, /^MOVE /],
    rules: ['recordsRead', 'bytesRead', 'recordsWritten', 'bytesWritten', 'bytesSent'],
    why: 'The name and database of a key are part of each of its records, and the name decides which nodes store them.',
  },
  {
    commands: [/^TS\.INFO /],
    rules: ['bytesRead', 'bytesSent'],
    why: 'It estimates the size of a series from 16 chunks, and the medium series has fewer.',
  },
  {
    commands: [/^FLUSHDB/],
    where: /^(?!1 )/,
    rules: ['recordsRead', 'bytesRead', 'recordsWritten', 'bytesWritten'],
    why: "After a flush, a replica rebuilds the hash tree and the index entries of each flushed slot, from that slot's keys in other databases.",
  },
  {
    commands: [/^VLINKS /],
    rules: ['recordsRead', 'bytesRead'],
    why: 'A vector set has no graph, so VLINKS searches for the neighbours. The effort of a search is bounded, but covers a set of this size.',
  },
  {
    commands: [/^(?:VLINKS|VSIM) /],
    where: /^(?:5|s2) (?:multi|script)\+writer/,
    rules: ['bytesSent', 'bytesRead'],
    why: 'Inside a read of several keys, a node that lacks the key fetches the elements that the command reads, which for a search are all its candidates.',
  },
  {
    commands: [/^SINTERCARD .* LIMIT/],
    where: /^(?:5|s2) /,
    rules: ['recordsRead', 'bytesRead', 'bytesSent'],
    why: 'A node that lacks one of the sets fetches it whole. Redis stops at the limit, but promises only linear time.',
  },
  {
    commands: [/^ZUNION /],
    where: /^s2 plain$/,
    rules: ['recordsRead', 'bytesRead'],
    why: 'The large set is read once, as in Redis. The medium one is not read at all, because its replica has kept it packed for the next reader.',
  },
  {
    commands: [/^TS\.(?:NRANGE|NREVRANGE|CREATERULE) /],
    where: /^(?:5|s2) /,
    rules: ['bytesRead', 'bytesSent'],
    why: 'A node that lacks a collection fetches many of its elements at once, and the large series has only about 20 chunks.',
  },
];

/** The commands that have no case, besides those of the category `admin`. A name includes its subcommands. */
export const UNCOUNTED: readonly { readonly names: string; readonly why: string }[] = [
  { names: 'multi exec', why: 'The walk runs the cases of the other commands inside them.' },
  {
    names:
      'auth hello select quit reset readonly readwrite asking client discard unwatch kv.level kv.order kv.token kv.ledger',
    why: 'They concern only the connection.',
  },
  {
    names:
      'acl command cluster lolwut memory|stats memory|doctor memory|malloc-stats memory|purge kv.explain kv.members kv.ring kv.policy waitaof',
    why: 'They report on the server.',
  },
  {
    names: 'subscribe unsubscribe psubscribe punsubscribe ssubscribe sunsubscribe pubsub script function',
    why: 'Their cost depends on subscriptions or scripts, and not on keys.',
  },
  {
    names:
      'ft.create ft._createifnx ft.alter ft._alterifnx ft.drop ft._dropifx ft.dropindex ft._dropindexifx ft._list ft.synupdate ft.syndump ' +
      'ft.aliasadd ft._aliasaddifnx ft.aliasupdate ft.aliasdel ft._aliasdelifx ft.aliaslist kv.delprefix',
    why: 'They read or change a definition, and leave any work on keys to a background job.',
  },
  { names: 'ft.cursor', why: 'It continues FT.AGGREGATE, which has a case.' },
  { names: 'flushall swapdb', why: 'FLUSHALL is FLUSHDB for every database, and a cluster refuses SWAPDB.' },
  { names: 'migrate', why: 'It is DUMP and DEL around a request to another server.' },
  {
    names: 'kv.xrestore kv.vrestore kv.changeread kv.changes kv.followerread kv.link',
    why: 'They carry imports, the change feed, followers and links, for which Redis sets no standard.',
  },
];
