/** Every relative link in the repository's Markdown files leads to a file that exists, and to a heading in it. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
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

function destinationOf(page: string, link: string): { target: string; anchor: string | undefined } {
  const [path = '', anchor] = decodeURIComponent(link).split('#');
  return { target: path === '' ? page : resolve(dirname(page), path), anchor };
}

/** Returns the links of these files' pages that lead to none of the files. Paths are relative to the root. */
function linksOutOf(files: readonly string[]): string[] {
  assert.ok(files.includes('docs/README.md'));
  return files
    .filter((file) => file.endsWith('.md'))
    .flatMap((file) => {
      const page = join(root, file);
      const isOutside = (link: string): boolean => !files.includes(relative(root, destinationOf(page, link).target));
      return relativeLinksIn(proseOf(page))
        .filter(isOutside)
        .map((link) => `${file}: ${link}`);
    });
}

/** Returns the files that `npm pack` takes, apart from the build. */
function packedFiles(): string[] {
  // npm 10 runs `prepare` despite --ignore-scripts, which would rebuild dist/ under other tests. So its shell does nothing.
  const flags = ['--dry-run', '--json', '--offline', '--no-update-notifier', '--ignore-scripts', '--script-shell=true'];
  const output = execFileSync('npm', ['pack', ...flags], { cwd: root, encoding: 'utf8', stdio: 'pipe' });
  const [{ files }] = JSON.parse(output) as [{ files: { path: string }[] }];
  return files.map(({ path }) => path).filter((path) => !path.startsWith('dist/'));
}

function resolves(page: string, link: string): boolean {
  const { target, anchor } = destinationOf(page, link);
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

test('the table of contents links to every page of the manual', () => {
  const linked = relativeLinksIn(proseOf(join(root, 'docs/README.md')));
  const pages = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'));
  assert.deepEqual(
    pages.filter((name) => name !== 'README.md' && !linked.includes(name)),
    [],
  );
});

test('every link works in the installed npm and Debian packages', () => {
  const packed = packedFiles();
  const debianDocs = readFileSync(join(root, 'packaging/debian/docs'), 'utf8').split('\n');
  const inDebian = packed.filter((path) => debianDocs.includes(`program/${path.split('/')[0]}`));
  for (const files of [packed, inDebian]) {
    const broken = linksOutOf(files);
    assert.deepEqual(broken, [], `The package lacks these files; name them without a link:\n${broken.join('\n')}`);
  }
});
