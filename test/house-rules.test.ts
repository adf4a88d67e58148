/** The repository checks itself: import arrows, the one door to the world, comments, dead files, cycles. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { CommandTable } from '../src/commands/table.ts';
import { globMatchesText } from '../src/util/glob.ts';
import { CommandRunner } from './support/command-runner.ts';
import { commandsOfNode } from './support/node-commands.ts';

const DATA = ['repl', 'keyspace', 'engine', 'cluster', 'schema', 'background'];
const SERVING = ['commands', 'rdb', 'json', 'config', ...DATA];
const CORE = ['wiring', 'kernel', 'admin', 'routing', 'dispatch', ...SERVING];
const FEATURES = ['search', 'features', 'migration', 'links', 'console'];

/** Folder → the folders under src/ that it may import from, besides itself, `util/` and `env/env.ts`. */
const arrows: Readonly<Record<string, readonly string[]>> = {
  util: [],
  background: [],
  env: ['background'],
  config: [],
  engine: ['background'],
  lua: [],
  client: [],
  json: [],
  schema: ['config'],
  cluster: ['schema', 'config', 'background'],
  keyspace: ['engine', 'schema'],
  repl: DATA,
  rdb: ['json'],
  commands: ['rdb', 'json', 'config', 'keyspace', 'engine', 'cluster', 'schema'],
  dispatch: ['lua', ...SERVING],
  routing: ['dispatch', ...SERVING],
  admin: ['routing', 'dispatch', ...SERVING],
  resp: ['dispatch', 'commands'],
  kernel: ['admin', 'dispatch', ...SERVING],
  wiring: CORE,
  search: CORE,
  features: ['search', ...CORE],
  migration: ['features', 'search', ...CORE],
  links: ['migration', ...CORE],
  tools: ['client', 'migration', 'rdb', 'config', ...DATA],
  console: ['tools', 'env', ...CORE],
  node: ['tools', 'env', 'resp', ...FEATURES, ...CORE],
  cli: ['node', 'tools', 'env', 'resp', 'migration', ...CORE],
  '': ['cli', 'env'],
};

/** These files of a family of data types count as part of a lower folder, and so must obey its arrows. */
const declarations: Readonly<Record<string, string>> = {
  'format.ts': 'schema',
  'directives.ts': 'config',
  'rdb-form.ts': 'rdb',
};

/** The parts of src/search/ that know nothing of storage, replicas or replies. */
const pureSearch = /^search\/(?:query|aggregate|vectors)\//;

/** The layers of src/repl/, lowest first. A folder imports only from lower layers. */
const replicationLayers: readonly (readonly string[])[] = [
  ['register'],
  ['replica', 'lineage', 'topology'],
  ['coordinator'],
  ['transactions', 'eventual', 'feeds', 'batch'],
  ['lease', 'forwarding', 'reads'],
  ['repair', 'recovery'],
  ['purge', 'moves'],
  ['handoff'],
];

const bannedModules = ['node:fs', 'node:fs/promises', 'node:net', 'node:tls', 'node:worker_threads', 'node:timers'];
const bannedCalls =
  /\b(?:Date\.now|new Date\(\)|Math\.random|performance\.now|process\.hrtime)|\b(?:setTimeout|setInterval|setImmediate)\(/;

const bannedComments = [
  { pattern: /\b(?:TODO|FIXME|XXX|HACK)\b/, what: 'a note of unfinished work' },
  { pattern: /@ts-(?:ignore|nocheck|expect-error)/, what: 'a type error that is hidden' },
  { pattern: /(?:oxlint|eslint|prettier|oxfmt)-(?:disable|ignore)/, what: 'a lint rule that is switched off' },
];
const anyType = /(?::\s*|<|as\s+|\|\s*|,\s*)any\b(?=\s*[;,)>|=[\]{]|$)/;
/** Modules that something starts by their address rather than by an import. */
const threadEntry = /(?:-thread|thread-main|-filter)\.ts$/;

const root = resolve(dirname(fileURLToPath(import.meta.url)), '../..');
const source = join(root, 'src');

interface SourceFile {
  /** Relative to src/ (or to the root, for tests), with forward slashes. */
  readonly path: string;
  readonly text: string;
  readonly imports: readonly { readonly target: string; readonly typeOnly: boolean }[];
}

function filesUnder(directory: string): string[] {
  if (!existsSync(directory)) return [];
  const entries = readdirSync(directory, { withFileTypes: true }).filter(({ name }) => name !== 'node_modules');
  return entries
    .flatMap((entry) => {
      const path = join(directory, entry.name);
      return entry.isDirectory() ? filesUnder(path) : entry.name.endsWith('.ts') ? [path] : [];
    })
    .sort();
}

/** The text without its comments, so that a word in a sentence is not taken for code. Strings stay. */
function withoutComments(text: string): string {
  return text.replaceAll(
    /('(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`)|\/\*[\s\S]*?\*\/|\/\/[^\n]*/g,
    (all, literal?: string) => (literal === undefined ? all.replaceAll(/[^\n]/g, ' ') : all),
  );
}

const importPattern =
  /^\s*(?:import|export)\s+(type\s)?[^;'"]*?from\s+'([^']+)'|^\s*import\s+'([^']+)'|\bimport\('([^']+)'\)/gm;

function load(absolute: string, base: string): SourceFile {
  const text = readFileSync(absolute, 'utf8');
  const imports = [...withoutComments(text).matchAll(importPattern)].map((match) => ({
    target: match[2] ?? match[3] ?? match[4] ?? '',
    typeOnly: match[1] !== undefined,
  }));
  return { path: relative(base, absolute).replaceAll('\\', '/'), text, imports };
}

const sources = filesUnder(source).map((path) => load(path, source));
const everything = ['src', 'test', 'redis-compat-tests'].flatMap((folder) =>
  filesUnder(join(root, folder)).map((path) => load(path, root)),
);

/** Path under src/ that a relative import leads to. */
function targetOf(file: SourceFile, target: string): string | undefined {
  return target.startsWith('.') ? relative(source, resolve(source, dirname(file.path), target)) : undefined;
}

function folderOf(path: string): string {
  const [folder = '', below, name = ''] = path.split('/');
  if (below === undefined) return '';
  return folder === 'commands' ? (declarations[name] ?? folder) : folder;
}

function isWorld(path: string): boolean {
  return path.startsWith('env/');
}

function none(problems: readonly string[], rule: string): void {
  assert.deepEqual(problems, [], `${rule}:\n  ${problems.join('\n  ')}`);
}

void test('the rules see the source', () => {
  const imports = sources.flatMap((file) => file.imports.map(({ target }) => targetOf(file, target)));
  assert.ok(sources.length > 10 && imports.filter((target) => target === 'env/env.ts').length > 3);
  assert.ok(bannedCalls.test('x = Date.now();') && bannedCalls.test('setTimeout(f, 1)'));
  assert.match(withoutComments("a // setTimeout(\nb '// kept'"), /^a +\nb '\/\/ kept'$/);
  assert.ok(anyType.test('const x: any = 1') && anyType.test('x as any;') && !anyType.test('has any rights'));
});

void test('a README tells what each file of its folder is for', () => {
  // `scan.ts` or `scan`, `list-*.ts`, or a folder with a chapter of its own: `status/`.
  const isNamed = (file: string, name: string): boolean =>
    name.endsWith('/') ? file.startsWith(name) : globMatchesText(name.endsWith('.ts') ? name : `${name}.ts`, file);
  const guides = new Set<string>();
  const problems = sources.filter(({ path }) => {
    let folder = dirname(path);
    while (folder !== '.' && !existsSync(join(source, folder, 'README.md'))) folder = dirname(folder);
    if (folder === '.') return false;
    guides.add(folder);
    const names = [...readFileSync(join(source, folder, 'README.md'), 'utf8').matchAll(/`([\w./*-]+)`/g)];
    return names.every((match) => !isNamed(path.slice(folder.length + 1), match[1] as string));
  });
  assert.ok(guides.size > 8);
  none(
    problems.map(({ path }) => path),
    'each file has its line in the nearest README',
  );
});

void test('imports follow the arrows between folders', () => {
  const problems = sources.flatMap((file) => {
    const folder = folderOf(file.path);
    return file.imports.flatMap(({ target }) => {
      const to = targetOf(file, target);
      if (to === undefined) return [];
      if (to.startsWith('..')) return [`${file.path} imports ${target}, which is outside src/`];
      const toFolder = folderOf(to);
      const isCommon = toFolder === 'util' || (to === 'env/env.ts' && folder !== 'util');
      const allowed = isCommon || toFolder === folder || arrows[folder]?.includes(toFolder);
      return allowed === true ? [] : [`${file.path} → ${to}`];
    });
  });
  none(problems, 'nothing imports upward in the table of DESIGN.md');
});

function importsFrom(isChosen: (path: string) => boolean): { from: string; to: string }[] {
  const chosen = sources.filter(({ path }) => isChosen(path));
  assert.ok(chosen.length > 10);
  return chosen.flatMap((file) =>
    file.imports.flatMap(({ target }) => targetOf(file, target) ?? []).map((to) => ({ from: file.path, to })),
  );
}

void test('the core imports no feature', () => {
  const above = [...FEATURES, 'tools', 'node', 'cli', ''];
  const imports = importsFrom((path) => !above.includes(folderOf(path)));
  assert.deepEqual(
    imports.filter(({ to }) => above.includes(folderOf(to))),
    [],
  );
});

void test('the meaning of a query depends on no storage, and an index on no cluster', () => {
  const isLow = (to: string): boolean => pureSearch.test(to) || /^(?:util|json|env)\//.test(to);
  assert.deepEqual(
    importsFrom((path) => pureSearch.test(path)).filter(({ to }) => !isLow(to)),
    [],
  );
  const isStorage = (to: string): boolean =>
    isLow(to) || /^(?:search\/index|keyspace|engine|schema|background)\//.test(to);
  assert.deepEqual(
    importsFrom((path) => path.startsWith('search/index/')).filter(({ to }) => !isStorage(to)),
    [],
  );
});

void test('imports inside src/repl/ go down only', () => {
  const partOf = (path: string): string | undefined => /^repl\/([^/]+)/.exec(path)?.[1];
  const layerOf = (part: string): number => replicationLayers.findIndex((layer) => layer.includes(part));
  const problems = sources.flatMap((file) => {
    const from = partOf(file.path);
    if (from === undefined) return [];
    if (layerOf(from) < 0) return [`${file.path} is in no layer`];
    return file.imports.flatMap(({ target }) => {
      const path = targetOf(file, target) ?? '';
      const to = partOf(path);
      return to === undefined || to === from || layerOf(to) < layerOf(from) ? [] : [`${file.path} → ${path}`];
    });
  });
  none(problems, 'a folder of src/repl/ imports only from lower layers');
});

void test('one folder decides what a user may do', () => {
  const outside = sources.filter(({ path }) => !path.startsWith('dispatch/acl/') && path !== 'dispatch/client.ts');
  const reading = outside.filter(({ text }) =>
    /\.permissions\b|\bpermissions\b[^=\n]*\} = |\.denial\('/.test(withoutComments(text)),
  );
  none(
    reading.map(({ path }) => path),
    'only dispatch/acl/ reads the permissions of a client, so that every kind of caller gets the same answer',
  );
});

void test('the world comes in through env.ts only', () => {
  const problems = sources.flatMap((file) => {
    if (isWorld(file.path)) return [];
    const modules = file.imports.filter(({ target }) => bannedModules.includes(target)).map(({ target }) => target);
    const calls = withoutComments(file.text)
      .split('\n')
      .flatMap((line, index) => (bannedCalls.test(line) ? [`line ${index + 1}: ${line.trim()}`] : []));
    return [...modules, ...calls].map((what) => `${file.path}: ${what}`);
  });
  none(problems, 'clock, timers, randomness, files, sockets and threads only in src/env/');
});

void test('no hidden errors, no unfinished work, no any', () => {
  const problems = everything.flatMap((file) => {
    if (file.path === 'test/house-rules.test.ts') return [];
    const lines = file.text.split('\n');
    const bare = withoutComments(file.text).split('\n');
    return lines.flatMap((line, index) => {
      const found = bannedComments.filter(({ pattern }) => pattern.test(line)).map(({ what }) => what);
      if (anyType.test((bare[index] ?? '').replaceAll(/'[^']*'|`[^`]*`/g, "''"))) found.push('the type any');
      return found.map((what) => `${file.path}:${index + 1}: ${what}`);
    });
  });
  none(problems, 'the source hides nothing');
});

void test('file names are kebab-case', () => {
  const problems = everything.filter(({ path }) => !/^(?:[a-z0-9-]+\/)*[a-z0-9-]+(?:\.test)?\.ts$/.test(path));
  none(
    problems.map(({ path }) => path),
    'kebab-case',
  );
});

/** Files that import each other in a circle, by Tarjan's algorithm; `withTypes`: imports of types count too. */
function filesInCircles(withTypes: boolean): string[] {
  const imports = new Map(
    sources.map((file) => [
      file.path,
      file.imports.flatMap(({ target, typeOnly }) => (typeOnly && !withTypes ? [] : (targetOf(file, target) ?? []))),
    ]),
  );
  const order = new Map<string, number>();
  const open: string[] = [];
  const found: string[] = [];
  const visit = (path: string): number => {
    const own = order.size;
    order.set(path, own);
    open.push(path);
    let lowest = own;
    for (const to of imports.get(path) ?? []) {
      if (!order.has(to)) lowest = Math.min(lowest, visit(to));
      else if (open.includes(to)) lowest = Math.min(lowest, order.get(to) as number);
    }
    if (lowest === own) {
      const circle = open.splice(open.indexOf(path));
      if (circle.length > 1) found.push(...circle);
    }
    return lowest;
  };
  for (const path of imports.keys()) if (!order.has(path)) visit(path);
  return found.sort();
}

void test('imports under src/ make no cycle', () => {
  none(filesInCircles(false), 'no import cycles');
  none(filesInCircles(true), 'no cycles of types either');
});

void test('every file under src/ is reached from main.ts or the client module, or started as a thread', (context) => {
  const byPath = new Map(sources.map((file) => [file.path, file]));
  if (!byPath.has('main.ts')) {
    context.skip('there is no src/main.ts yet');
    return;
  }
  const reached = new Set<string>();
  const threads = sources.filter(({ path }) => threadEntry.test(path)).map(({ path }) => path);
  // scripts/bundle.js writes the module that imports cached-script.ts.
  const queue = ['main.ts', 'client/index.ts', 'env/cached-script.ts', ...threads];
  for (let path = queue.pop(); path !== undefined; path = queue.pop()) {
    const file = byPath.get(path);
    if (file === undefined || reached.has(path)) continue;
    reached.add(path);
    for (const { target } of file.imports) {
      const to = targetOf(file, target);
      if (to !== undefined) queue.push(to);
    }
  }
  const dead = sources.filter(({ path }) => !reached.has(path)).map(({ path }) => path);
  none(dead, 'files that nothing imports');
});

void test('every row of the command table says what it must', () => {
  assert.ok(new CommandTable(commandsOfNode(new CommandRunner().server)).rows.length > 200);
});
