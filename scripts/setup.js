/**
 * Makes a fresh clone ready: installs what package-lock.json names unless it is there, then builds.
 *
 *   node scripts/setup.js             before `npm start`, `npm test`, `npm run check`, `npm run suite` and `npm run bench`
 *   node scripts/setup.js --prepare   npm's `prepare`: after an install, and before `npm pack`
 */

import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const compiler = join(root, 'node_modules/typescript/bin/tsc');

function run(command, args, env = process.env) {
  const { status } = spawnSync(command, args, {
    cwd: root,
    env,
    stdio: 'inherit',
    shell: process.platform === 'win32',
  });
  if (status !== 0) {
    console.error(`setup: ${[command, ...args].join(' ')} failed`);
    process.exit(1);
  }
}

function packagesOf(lockFile) {
  return JSON.parse(readFileSync(join(root, lockFile), 'utf8')).packages;
}

/** npm leaves out optional packages that are for other platforms. Ages of files say nothing: git sets them anew. */
function isInstalled() {
  if (!existsSync(join(root, 'node_modules/.package-lock.json'))) return false;
  const there = packagesOf('node_modules/.package-lock.json');
  return Object.entries(packagesOf('package-lock.json')).every(([path, { version, optional, devOptional }]) => {
    const found = there[path];
    return path === '' || (found === undefined ? optional || devOptional : found.version === version);
  });
}

/** `npm ci` runs `prepare`, and so builds too. */
function install() {
  // What this npm was told (--dry-run, --json, --omit) is not meant for the one that it starts.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_config_(?:dry_run|json|omit|include|production)$/i.test(name),
    ),
  );
  run('npm', ['ci', '--include=dev', '--no-audit', '--no-fund', '--loglevel=error'], env);
}

async function build() {
  run(process.execPath, [compiler]);
  run(process.execPath, [compiler, '--project', 'src/client']);
  // The compiler leaves the output of files that are gone, and `npm pack` would take it along.
  for (const name of readdirSync(join(root, 'dist/src'), { recursive: true })) {
    const isLeft = name.endsWith('.js') && !existsSync(join(root, 'src', name.replace(/\.js$/, '.ts')));
    if (isLeft) rmSync(join(root, 'dist/src', name));
  }
  run(process.execPath, [join(root, 'scripts/build-web.js')]);
  const { currentBundle } = await import('../dist/src/env/bundle.js');
  if (currentBundle() === undefined) run(process.execPath, [join(root, 'scripts/bundle.js')]);
}

if (process.argv[2] !== '--prepare') {
  if (!isInstalled()) install();
  await build();
} else if (existsSync(compiler)) await build();
else if (['pack', 'publish'].includes(process.env.npm_command)) install();
else console.log('kvorum: not built, since the compiler is not installed; `npm start` does both');
