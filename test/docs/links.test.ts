/** Every relative link in the repository's Markdown files leads to a file that exists, and to a heading in it. */

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../../', import.meta.url));
const NOT_SOURCE = /^(?:\.git|node_modules|dist.*|data)$/;

function pagesUnder(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return NOT_SOURCE.test(entry.name) ? [] : pagesUnder(path);
    return entry.name.endsWith('.md') ? [path] : [];
  });
}

/** The text of a page without its fenced code blocks. */
function proseOf(page: string): string {
  return readFileSync(page, 'utf8').replaceAll(/^ *```.*?^ *```/gms, '');
}

/** The anchors that GitHub gives to the headings. A repeated heading gets a number. */
function anchorsIn(prose: string): Set<string> {
  const anchors = new Set<string>();
  for (const [, heading = ''] of prose.matchAll(/^#+ (.*)/gm)) {
    const text = heading.replaceAll(/\]\([^)]*\)/g, '').toLowerCase();
    const base = text.replaceAll(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-');
    let anchor = base;
    for (let repeat = 1; anchors.has(anchor); repeat++) anchor = `${base}-${repeat}`;
    anchors.add(anchor);
  }
  return anchors;
}

function relativeLinksIn(prose: string): string[] {
  const links = prose.replaceAll(/`[^`\n]*`/g, '').matchAll(/\]\(([^)\s]+)[^)]*\)/g);
  return [...links].map((match) => match[1] ?? '').filter((link) => !/^[a-z]+:/.test(link));
}

function resolves(page: string, link: string): boolean {
  const [path = '', anchor] = decodeURIComponent(link).split('#');
  const target = path === '' ? page : resolve(dirname(page), path);
  if (relative(root, target).startsWith('..') || !existsSync(target)) return false;
  return anchor === undefined || !target.endsWith('.md') || anchorsIn(proseOf(target)).has(anchor);
}

test('every relative link and anchor in a Markdown file resolves', () => {
  const links = pagesUnder(root).flatMap((page) => relativeLinksIn(proseOf(page)).map((link) => ({ page, link })));
  assert.ok(links.length > 100);
  const broken = links.filter(({ page, link }) => !resolves(page, link));
  assert.deepEqual(
    broken.map(({ page, link }) => `${relative(root, page)}: ${link}`),
    [],
  );
});

test('the README links to every page of the manual', () => {
  const linked = relativeLinksIn(proseOf(join(root, 'README.md')));
  const pages = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'));
  assert.deepEqual(
    pages.filter((name) => !linked.includes(`docs/${name}`)),
    [],
  );
});
