/** Hashing and comparing passwords. */

import { createHash, timingSafeEqual } from 'node:crypto';

function digest(bytes: Uint8Array): Buffer {
  return createHash('sha256').update(bytes).digest();
}

/** SHA-256 of a password in hex, as ACL LIST shows it. */
export function passwordHash(password: Uint8Array): string {
  return digest(password).toString('hex');
}

/** Takes the same time however much of the password is right. */
export function isPassword(password: Uint8Array, hash: string): boolean {
  return timingSafeEqual(digest(password), Buffer.from(hash, 'hex'));
}
