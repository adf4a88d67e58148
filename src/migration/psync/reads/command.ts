/** KV.FOLLOWERREAD, with which a follower's node reads a key on the path of any other read. */

import type { Args } from '../../../commands/args.ts';
import type { Command } from '../../../commands/command.ts';
import { FIRST_KEY, keyCommand, keyDoc, rowAt, typeName } from '../../../commands/key-row.ts';
import { syntaxError } from '../../../commands/options.ts';
import type { Reply } from '../../../commands/reply.ts';
import type { Sliced } from '../../../commands/sliced.ts';
import { type ByteSource, StreamedBulk } from '../../../commands/streamed-bulk.ts';
import { hasElements } from '../../../keyspace/rows/head.ts';
import type { Row } from '../../../keyspace/rows/row.ts';
import type { View } from '../../../keyspace/rows/view.ts';
import { DamagedError } from '../../../util/byte-cursor.ts';
import { concatBytes } from '../../../util/bytes.ts';
import { type Abilities, formatIn, holdsType } from '../abilities.ts';
import { imageForm, type ImageRequest, type KeyImage, NO_IMAGE, wireImageRequest, wireKeyImage } from './key-image.ts';
import { longPayload } from './long-payload.ts';
import { partImage } from './part-image.ts';
import { frontOf, isSmall, wholeImage } from './whole-image.ts';

export const FOLLOWER_READ = 'kv.followerread';

/** Only a very long element makes a part longer than this. */
const SMALL_PART_BYTES = 512 * 1024;

export const followerRead: Command = keyCommand({
  name: FOLLOWER_READ,
  arity: 3,
  syntax: 'key request',
  flags: ['readonly', 'noscript', 'no_multi', 'skip_monitor', 'skip_slowlog'],
  keys: FIRST_KEY,
  access: 'read',
  tellsMisses: false,
  doc: keyDoc('An internal command that reads a key for a follower.', '0.6.0', 'O(N) for a value of N bytes'),
  run: (view, args) => refusingDamage(() => read(view, args)),
  isLong: (view, args) => refusingDamage(() => isLong(view, args)),
  runSliced: readInSlices,
});

function refusingDamage<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw error instanceof DamagedError ? syntaxError() : error;
  }
}

function requestIn(args: Args): ImageRequest {
  return wireImageRequest.decode(args.at(2));
}

function read(view: View, args: Args): Reply {
  const { abilities, mayBeLarge, part } = requestIn(args);
  const row = rowAt(view, args, 1);
  if (!row.live) return wireKeyImage.encode(NO_IMAGE);
  const loss = wholeLoss(view, row, abilities);
  if (loss !== undefined) return wireKeyImage.encode({ ...NO_IMAGE, loss });
  const changed = part && partImage(view, row, { key: args.at(1), abilities, part });
  if (changed !== undefined) {
    if (changed.body.length <= SMALL_PART_BYTES) return wireKeyImage.encode(changed);
    return mayBeLarge ? largeReply(view, changed) : wireKeyImage.encode({ ...NO_IMAGE, form: imageForm.LARGE_PART });
  }
  if (isSmall(view, row)) return wireKeyImage.encode(wholeImage(view, row, abilities));
  if (!mayBeLarge || part !== undefined) return wireKeyImage.encode({ ...NO_IMAGE, form: imageForm.LARGE_KEY });
  const length = row.isInPieces ? view.stringLength(row) : 0;
  const pieces = length === 0 ? undefined : view.stream(row, 0, length);
  if (pieces === undefined) return largeReply(view, wholeImage(view, row, abilities));
  const front = wireKeyImage.encode({ ...frontOf(view, row, abilities), form: imageForm.STRING });
  return new StreamedBulk(front.length + length, after(front, pieces));
}

/** Says why the follower cannot have the key at all. */
function wholeLoss({ database }: View, { type }: Row, abilities: Abilities): string | undefined {
  if (database >= abilities.databases) return 'the follower is not known to have this database';
  return holdsType(abilities, type) ? undefined : `the follower lacks the type ${typeName(type)}`;
}

function isLong(view: View, args: Args): boolean {
  const { abilities, mayBeLarge, part } = requestIn(args);
  if (!mayBeLarge || part !== undefined) return false;
  const row = rowAt(view, args, 1);
  return row.live && wholeLoss(view, row, abilities) === undefined && hasElements(row.type);
}

function* readInSlices(view: View, args: Args): Sliced<Reply> {
  const row = rowAt(view, args, 1);
  const { abilities } = requestIn(args);
  const front = frontOf(view, row, abilities);
  const body = yield* longPayload(view, row, formatIn(abilities));
  return largeReply(view, body === undefined ? NO_IMAGE : { ...front, form: imageForm.PAYLOAD, body });
}

/** A stream passes between nodes in parts, so it may be longer than a message. */
function largeReply(view: View, image: KeyImage): Reply {
  const { body } = image;
  const front = wireKeyImage.encode({ ...image, body: NO_IMAGE.body });
  if (!view.mayStream) return concatBytes(front, body);
  return new StreamedBulk(front.length + body.length, after(front, { next: () => body, close: () => {} }));
}

function after(front: Uint8Array, source: ByteSource): ByteSource {
  let hasBegun = false;
  return {
    next() {
      if (hasBegun) return source.next();
      hasBegun = true;
      return front;
    },
    close: () => source.close(),
  };
}
