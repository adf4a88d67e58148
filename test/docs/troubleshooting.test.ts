/** The troubleshooting page has every error code and every problem of `kvorum status`, and nothing else. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ROOT } from './references.ts';
import { firstColumnTerms } from './tables.ts';

/** The codes that mean what they do in Redis, and that only a mistake in a command or a replica's handshake causes. */
const AS_IN_REDIS = 'ERR BUSYGROUP BUSYKEY INVALIDOBJ NOGROUP NOMASTERLINK NOPROTO NOSCRIPT NOTBUSY WRONGTYPE'.split(
  ' ',
);

/** The names of commands and options with which other texts begin. */
const NO_CODES = 'REPLICAOF REPLICAS SWAPDB'.split(' ');

const CODE = /(?:new (?:ErrorReply|CommandError|HandlerFault)\(|const [A-Z_]+ =|return)\s*['"`]([A-Z]{3,}) /g;

/** A call that may report a problem, and its first argument: a text, or a constant that holds one. */
const PROBLEM = /(?<!function )\b(?:problem|problem : notice\)|report|asFound)\(\s*(what\b|'.*?',|`.*?`,)/gs;

/** The source of each file below the folder, by its path from there. */
function sources(folder: string): [path: string, text: string][] {
  const url = new URL(folder, ROOT);
  return readdirSync(url, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => [path, readFileSync(new URL(path, url), 'utf8')]);
}

function problemsIn(text: string): string[] {
  return [...text.matchAll(PROBLEM)].map(({ 1: first = '', index }) => {
    if (!/^(?:what|`\$\{what\})/.test(first)) return first;
    const definition = text.lastIndexOf('const what =', index);
    return text.slice(definition, text.indexOf(';\n', definition));
  });
}

void test('the page explains each error code that the server sends', () => {
  // The search module's texts begin with the names of options, and get their code elsewhere.
  const server = sources('src/').filter(([path]) => !/^(?:tools|cli|console|client|search)\//.test(path));
  const sent = new Set(server.flatMap(([, text]) => [...text.matchAll(CODE)].map(([, code = '']) => code)));
  for (const code of [...AS_IN_REDIS, ...NO_CODES]) assert.ok(sent.delete(code), `no text begins with ${code}`);
  const listed = firstColumnTerms('troubleshooting', 'code').filter((term) => !term.startsWith('ERR '));
  assert.deepEqual(listed.toSorted(), [...sent].toSorted());
});

void test('the page has a row for each problem of kvorum status', () => {
  const problems = sources('src/tools/status/').flatMap(([, text]) => problemsIn(text));
  const phrases = firstColumnTerms('troubleshooting', 'the report says');
  assert.ok(problems.length > 50);
  assert.deepEqual(
    problems.filter((problem) => !phrases.some((phrase) => problem.includes(phrase))),
    [],
  );
  assert.deepEqual(
    phrases.filter((phrase) => !problems.some((problem) => problem.includes(phrase))),
    [],
  );
});
