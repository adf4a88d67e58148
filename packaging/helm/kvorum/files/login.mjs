/** Starts a subcommand of kvorum with the cluster's password. */

import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';

const SECRETS = '/secrets/secrets.conf';
const ESCAPES = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };

/** Returns the value of a directive in the text of a configuration, whose characters are bytes. It is empty if there is none. */
function valueOf(name, text) {
  const line = new RegExp(
    String.raw`^[ \t]*${name}[ \t]+(?:"((?:\\.|[^"\\])*)"|'((?:\\'|[^'])*)'|([^ \t\r\n]+))`,
    'gim',
  );
  const [, double, single, bare = ''] = [...text.matchAll(line)].at(-1) ?? [];
  const unescaped = double?.replaceAll(/\\(?:x([\da-fA-F]{2})|(.))/g, (_all, hex, letter) =>
    hex === undefined ? (ESCAPES[letter] ?? letter) : String.fromCodePoint(Number.parseInt(hex, 16)),
  );
  return Buffer.from(unescaped ?? single?.replaceAll("\\'", "'") ?? bare, 'latin1').toString();
}

/** While the password is being changed, only the previous one works at every node. */
export function passwordIn(text) {
  return valueOf('requirepass-previous', text) || valueOf('requirepass', text);
}

/** The chart sets KVORUM_AUTH only for `tools.existingSecret`. */
export function startTool(words, stdout = 'inherit') {
  const password = process.env.KVORUM_AUTH ?? passwordIn(readFileSync(SECRETS, 'latin1'));
  return spawn('kvorum', words, {
    env: { ...process.env, KVORUM_AUTH: password },
    stdio: ['ignore', stdout, 'inherit'],
  });
}
