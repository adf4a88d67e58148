/** Finds what keys of one kind have in common. The console's page uses this too, so it must not need Node.js. */

const MAX_PREFIX_LENGTH = 64;

/** Returns what precedes a key's id. That is taken to be its first part with a digit, or else its last part. */
export function prefixBeforeId(key: string): string {
  const [beforeDigit = ''] = /^[^\d\0]*/.exec(key) ?? [];
  const [parts = ''] = /^.*[:/.|_#-]/s.exec(beforeDigit) ?? [];
  return parts.slice(0, MAX_PREFIX_LENGTH);
}

/** The commands whose first key follows the number of their keys. */
const SCRIPTS = /^(?:eval|evalsha|fcall)(?:_ro)?$/i;

/** Returns a command's name and the prefix of its first argument or a script's first key, such as `HGETALL user:*`. */
export function commandPattern([name = '', ...rest]: readonly string[]): string {
  const subject = SCRIPTS.test(name) ? (rest[1] === '0' ? undefined : rest[2]) : rest[0];
  if (subject === undefined) return name.toUpperCase();
  const prefix = prefixBeforeId(subject);
  // A single word is a subcommand, or a key of its own kind.
  const isWord = prefix === '' && /^[a-z]+$/i.test(subject);
  return `${name.toUpperCase()} ${isWord ? subject : `${prefix}*`}`;
}
