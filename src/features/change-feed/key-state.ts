/** The request and the reply of KV.CHANGEREAD, with which the feed reads a key on the path of any other read. */

import { wire } from '../../util/wire.ts';
import { EMPTY } from '../../util/bytes.ts';

export const wantedPart = {
  NOTHING: 0,
  WHOLE: 1,
  /** The elements with these keys. */
  LISTED: 2,
  /** The elements from this one key on. */
  REST: 3,
} as const;

/** `keys` apply only if the row still has the stored type `type`. Otherwise the whole value is read. */
export const wireWanted = wire.struct({ part: wire.u8, type: wire.u8, keys: wire.list(wire.name) });
export type Wanted = ReturnType<typeof wireWanted.decode>;

export const WITHOUT_VALUE: Wanted = { part: wantedPart.NOTHING, type: 0, keys: [] };
export const WHOLE_VALUE: Wanted = { part: wantedPart.WHOLE, type: 0, keys: [] };

/** The last two have elements, which take the place of all earlier ones or change some of them. */
export const valueForm = { NONE: 0, TEXT: 1, REPLACING: 2, CHANGING: 3 } as const;

const wireValue = wire.struct({
  form: wire.u8,
  bytes: wire.block,
  length: wire.u64,
  /** Of a list or a stream: two names, outside which it has no element. */
  ends: wire.list(wire.block),
  /** An element without words has been removed. */
  elements: wire.list(wire.struct({ name: wire.block, words: wire.list(wire.block) })),
  /** What did not fit, if anything. */
  rest: wire.list(wireWanted),
});
export type KeyValue = ReturnType<typeof wireValue.decode>;

export const NO_VALUE: KeyValue = { form: valueForm.NONE, bytes: EMPTY, length: 0, ends: [], elements: [], rest: [] };

export const wireKeyState = wire.struct({
  isLive: wire.flag,
  /** The modification version, which is 0 if the row has left no tombstone. */
  stamp: wire.u64,
  actor: wire.u32,
  typeName: wire.name,
  expiresAtMs: wire.u64,
  value: wireValue,
});
export type KeyState = ReturnType<typeof wireKeyState.decode>;
