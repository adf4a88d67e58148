/**
 * The reference for linked keys. Every addition puts a unique *token* into a key, and every removal reports the tokens
 * that it has seen. In the end a key must hold exactly the tokens that were added and that no removal has seen. In a
 * counter a token is one bit, so the value shows which increments it contains.
 */

import type { Command } from './world.ts';

/** How tokens are added to, read from and removed from one type of key. */
export interface TokenType {
  readonly name: string;
  /** The most tokens that a key gets, and how many one command adds. */
  readonly capacity: number;
  readonly atOnce: number;
  add(key: string, tokens: readonly number[]): Command;
  read(key: string): Command;
  tokensIn(reply: unknown): number[];
  /** Removes all that it sees, in the same transaction as `read`. */
  removeAll(key: string): Command;
  /** Removes one token, and replies 1 if it was there. */
  removeOne?(key: string, token: number): Command;
  /** Removes what an earlier `read` has replied. It takes the place of `removeAll`. */
  removeRead?(key: string, reply: unknown): Command;
}

const BITS = 50;

/** Long members make a collection outgrow its head, and the parts in which it is sent. */
const PADDING = '.'.repeat(400);

const del = (key: string): Command => ['DEL', key];
const bit = ([token]: readonly number[]): string => String(2 ** (token as number));
const numbersIn = (reply: unknown): number[] => (reply as string[]).map((word) => Number.parseInt(word, 10));

/** A value that no set of tokens explains becomes the token -1. */
function bitsIn(reply: unknown): number[] {
  const value = Number(reply ?? 0);
  if (!Number.isInteger(value) || value < 0 || value >= 2 ** BITS) return [-1];
  return Array.from({ length: BITS }, (_, i) => i).filter((i) => Math.floor(value / 2 ** i) % 2 === 1);
}

const counter = { capacity: BITS, atOnce: 1, tokensIn: bitsIn };
const collection = { capacity: 1_000, atOnce: 1, tokensIn: numbersIn, removeAll: del };

export const TOKEN_TYPES: readonly TokenType[] = [
  {
    ...counter,
    name: 'crdt:counter',
    add: (key, tokens) => ['INCRBY', key, bit(tokens)],
    read: (key) => ['GET', key],
    removeAll: del,
  },
  {
    ...counter,
    name: 'crdt:field',
    add: (key, tokens) => ['HINCRBY', key, 'n', bit(tokens)],
    read: (key) => ['HGET', key, 'n'],
    removeAll: (key) => ['HDEL', key, 'n'],
  },
  {
    ...counter,
    name: 'crdt:score',
    add: (key, tokens) => ['ZINCRBY', key, bit(tokens), 'n'],
    read: (key) => ['ZSCORE', key, 'n'],
    removeAll: (key) => ['ZREM', key, 'n'],
  },
  {
    ...collection,
    name: 'crdt:set',
    add: (key, tokens) => ['SADD', key, ...tokens.map(String)],
    read: (key) => ['SMEMBERS', key],
    removeOne: (key, token) => ['SREM', key, String(token)],
  },
  {
    ...collection,
    name: 'crdt:hash',
    add: (key, tokens) => ['HSET', key, ...tokens.flatMap((token) => [String(token), 'v'])],
    read: (key) => ['HKEYS', key],
    removeOne: (key, token) => ['HDEL', key, String(token)],
  },
  {
    ...collection,
    name: 'crdt:ranking',
    add: (key, tokens) => ['ZADD', key, ...tokens.flatMap((token) => [String(token % 7), String(token)])],
    read: (key) => ['ZRANGE', key, '0', '-1'],
    removeOne: (key, token) => ['ZREM', key, String(token)],
  },
  {
    ...collection,
    name: 'sibling:cart',
    capacity: 80,
    add: (key, [token]) => ['KV.SET', key, '', String(token)],
    read: (key) => ['KV.GET', key],
    tokensIn: (reply) => numbersIn((reply as unknown[])[3]),
    removeRead: (key, reply) => ['KV.DEL', key, String((reply as unknown[])[1])],
  },
];

export const LARGE_SET: TokenType = {
  ...collection,
  name: 'crdt:large',
  capacity: 1_600,
  atOnce: 800,
  add: (key, tokens) => ['SADD', key, ...tokens.map((token) => token + PADDING)],
  read: (key) => ['SMEMBERS', key],
  removeOne: (key, token) => ['SREM', key, token + PADDING],
};

/** A set that has expired, and is filled again. Its member `old` is no token. */
export const REFILLED: TokenType = {
  ...collection,
  name: 'crdt:refilled',
  add: (key, tokens) => ['SADD', key, ...tokens.map(String)],
  read: (key) => ['SMEMBERS', key],
  tokensIn: (reply) => numbersIn(reply).filter((token) => !Number.isNaN(token)),
};

/** A key that is written with a deadline. Its one token counts as added once some centre has removed the deadline. */
export const RENEWED: TokenType = {
  name: 'crdt:renewed',
  capacity: 1,
  atOnce: 1,
  add: (key) => ['SET', key, '0', 'PX', '3000'],
  read: (key) => ['GET', key],
  tokensIn: (reply) => (reply === null ? [] : [Number(reply)]),
  removeAll: del,
};

/** An addition or removal. One that is not certain may or may not have happened. */
export interface TokenChange {
  readonly isRemoval: boolean;
  /** Undefined for a removal whose reply is unknown, which may have seen any token. */
  readonly tokens: readonly number[] | undefined;
  readonly centre: string;
  readonly endedMs: number;
  isCertain: boolean;
}

export class TokenKey {
  readonly type: TokenType;
  readonly key: string;
  readonly changes: TokenChange[] = [];
  issued = 0;

  constructor(type: TokenType, key: string) {
    this.type = type;
    this.key = key;
  }

  /** Returns what is wrong with the tokens that the key holds in the end. */
  judge(held: readonly number[]): string[] {
    const tokensOf = (isWanted: (change: TokenChange) => boolean): Set<number> =>
      new Set(this.changes.filter(isWanted).flatMap(({ tokens = [] }) => tokens));
    const added = tokensOf(({ isRemoval, isCertain }) => !isRemoval && isCertain);
    const removed = tokensOf(({ isRemoval, isCertain }) => isRemoval && isCertain);
    const maybeRemoved = tokensOf(({ isRemoval }) => isRemoval);
    const mayLackAny = this.changes.some(({ tokens }) => tokens === undefined);
    const present = new Set(held);
    return Object.entries({
      'has tokens that were never added': held.filter((token) => token < 0 || token >= this.issued),
      'has removed tokens': held.filter((token) => removed.has(token)),
      'has lost tokens': mayLackAny ? [] : [...added].filter((each) => !present.has(each) && !maybeRemoved.has(each)),
    }).flatMap(([what, tokens]) => (tokens.length === 0 ? [] : [`${this.key} ${what}: ${tokens.slice(0, 10).join()}`]));
  }
}
