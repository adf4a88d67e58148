/**
 * A test mode for memory that is lent: read buffers, pooled buffers, and what the engine has found. Code that keeps such
 * bytes for too long usually still sees the right ones, and only under load those of another client. In this mode they are
 * overwritten as soon as their loan ends, so that every test notices.
 */

/** The environment carries the mode to threads and to the processes of shards. */
export const loans = { areOverwritten: process.env['KVORUM_TEST_OVERWRITE_LOANS'] === '1' };

/** No block, frame or request begins with this byte. */
const FILLER = 0xdd;

/** Declares that nothing may read bytes[start, end) any more. Whoever lends or reuses memory calls this. */
export function endLoan(bytes: Uint8Array, start?: number, end?: number): void {
  if (loans.areOverwritten) bytes.fill(FILLER, start, end);
}
