/**
 * Authenticates one connection between centres, without sending `link-secret`.
 *
 * ```
 * caller                                   called
 * KV.LINK HELLO version nonce       ─▶     its own nonce
 * KV.LINK PROVE seal("")            ─▶     OK
 * KV.LINK CALL seal(call)           ─▶     [seal(answer)]        any number, pipelined and answered in order
 *
 * key      HMAC-SHA-256 of both nonces, under the secret
 * seal(m)  HMAC-SHA-256 of (u8 sender's role | u64 number of the sender's message | m), under the key | m
 * ```
 * The caller proves the secret first, so a stranger who connects learns nothing with which to guess it. The first
 * answer proves it for the other side. A message that was changed, replayed or dropped breaks the next seal. Messages
 * are not encrypted; that is what `link-tls` is for.
 *
 * While the secret is being changed, the called side accepts either value, and a refused caller connects again with its other one.
 */

import { createHmac, timingSafeEqual } from 'node:crypto';
import { ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { concatBytes } from '../util/bytes.ts';

export const LINK_PROTOCOL = '1';
export const NONCE_BYTES = 16;
const SEAL_BYTES = 32;

export class SessionKey {
  private readonly key: Uint8Array;
  private readonly isCaller: boolean;
  private sealed = 0;
  private opened = 0;

  constructor(options: { secret: string; callerNonce: Uint8Array; calledNonce: Uint8Array; isCaller: boolean }) {
    this.key = createHmac('sha256', options.secret).update(options.callerNonce).update(options.calledNonce).digest();
    this.isCaller = options.isCaller;
  }

  seal(message: Uint8Array): Uint8Array {
    return concatBytes(this.sealOf(this.isCaller, this.sealed++, message), message);
  }

  /** Whether this is the other side's next message. */
  fits(sealed: Uint8Array): boolean {
    const expected = this.sealOf(!this.isCaller, this.opened, sealed.subarray(SEAL_BYTES));
    return sealed.length >= SEAL_BYTES && timingSafeEqual(sealed.subarray(0, SEAL_BYTES), expected);
  }

  /** Returns a view of the message. Throws `DamagedError` unless it is the other side's next one. */
  open(sealed: Uint8Array): Uint8Array {
    const isNext = this.fits(sealed);
    this.opened++;
    if (!isNext) throw new DamagedError('a message between centres does not match link-secret');
    return sealed.subarray(SEAL_BYTES);
  }

  private sealOf(isFromCaller: boolean, number: number, message: Uint8Array): Uint8Array {
    const header = new ByteWriter(9).u8(Number(isFromCaller)).u64(number);
    return createHmac('sha256', this.key).update(header.written()).update(message).digest();
  }
}
