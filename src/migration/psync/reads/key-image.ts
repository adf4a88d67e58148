/** The request and the reply of KV.FOLLOWERREAD, which reads a key in the form in which a follower gets it. */

import { EMPTY } from '../../../util/bytes.ts';
import { wire } from '../../../util/wire.ts';
import { wireAbilities } from '../abilities.ts';

/** The elements of a large collection that may have changed. Each *cell* is a tag and the key of an element. */
const wirePart = wire.struct({
  /** The stored type that the row had then. */
  type: wire.u8,
  /** The position of the first of these changes in a change log. */
  since: wire.u64,
  cells: wire.list(wire.name),
  /** Those of the cells that an earlier read has postponed. */
  postponed: wire.list(wire.name),
  /** What the last image of the key has said, or empty. */
  outline: wire.block,
});
export type Part = ReturnType<typeof wirePart.decode>;

/** Without a part, or if the follower cannot apply that, the whole key is read. */
export const wireImageRequest = wire.struct({
  abilities: wireAbilities,
  mayBeLarge: wire.flag,
  part: wire.optional(wirePart),
});
export type ImageRequest = ReturnType<typeof wireImageRequest.decode>;

export const imageForm = {
  /** The follower must not have the key. */
  ABSENT: 0,
  /** The body is the value. */
  STRING: 1,
  /** The body is a payload of RESTORE. */
  PAYLOAD: 2,
  /** The body is commands that bring a part of the key up to date. */
  COMMANDS: 3,
  /** The whole key must be read, with `mayBeLarge`. */
  LARGE_KEY: 4,
  /** The same part must be read again, with `mayBeLarge`. */
  LARGE_PART: 5,
} as const;

export const wireKeyImage = wire.struct({
  form: wire.u8,
  expiresAtMs: wire.u64,
  /** What the follower cannot hold of the key, or empty. */
  loss: wire.text,
  /** Of a large list or stream: what the next read must know of the follower's copy, such as its ends. */
  outline: wire.block,
  /** The cells that did not fit. */
  rest: wire.list(wire.name),
  /** The cells that are to be read again after a pause. */
  postponed: wire.list(wire.name),
  body: wire.rest,
});
export type KeyImage = ReturnType<typeof wireKeyImage.decode>;

export const NO_IMAGE: KeyImage = {
  form: imageForm.ABSENT,
  expiresAtMs: 0,
  loss: '',
  outline: EMPTY,
  rest: [],
  postponed: [],
  body: EMPTY,
};
