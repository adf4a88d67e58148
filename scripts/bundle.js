/**
 * Makes dist/bundle of the compiled program: one file for each thing that it can be asked to do, with all the modules that this needs.
 * A node starts in half the time, and runs faster: V8 takes a constant, class or function of the same file for what it is, but loads
 * and checks an imported one, or a `var`, at every use. So the files share nothing, and only plain data may pass between them.
 *
 * Packages stay outside. Threads run modules of dist/src, which their starters name by `import.meta.url`: here that is still the
 * address of the module, not that of the bundle.
 */

import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join, relative, sep } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'rolldown';
import { saveBytecode } from '../dist/src/env/cached-script.js';

const dist = join(dirname(fileURLToPath(import.meta.url)), '../dist');
const bundle = join(dist, 'bundle');
/** Beside it, so that addresses stay true: what is cut short is never taken for a bundle. */
const outdir = join(dist, 'bundle.new');

/** Files of dist/src/cli. What one of them imports on demand is added. */
const entries = new Set(['program.js']);

/** In Node.js this global is a getter, which is called at every use. */
const GLOBALS = 'const { Buffer } = globalThis;';

const ownFiles = {
  name: 'own-files',
  resolveId(id, _importer, { kind }) {
    if (!id.startsWith('.')) return isAbsolute(id) ? null : { id, external: true };
    if (kind !== 'dynamic-import') return null;
    entries.add(basename(id));
    return { id, external: true };
  },
  transform: {
    filter: { code: 'import.meta.url' },
    handler(text, path) {
      const address = JSON.stringify(relative(outdir, path).split(sep).join('/'));
      return text.replaceAll('import.meta.url', `new URL(${address}, import.meta.url).href`);
    },
  },
};

/** rolldown writes a class as a `var`. */
const constantClasses = {
  name: 'constant-classes',
  renderChunk: (text) => text.replaceAll(/^var (?=[\w$]+ = class\b)/gm, 'const '),
};

/**
 * V8 takes a function literal that is assigned to a property for a method. Until the code is optimized, it allocates that in the
 * old generation, where it keeps its whole request alive through every scavenge. A conditional expression is no literal.
 */
const youngClosures = {
  name: 'young-closures',
  generateBundle(_options, files) {
    for (const file of Object.values(files))
      file.code = file.code.replaceAll(/\.#?[\w$]+ = (?=(?:async )?\([^()]*\) =>)/g, '$&false ? 0 : ');
  },
};

/** V8 keeps the source, and a single character beyond Latin-1 would double its size. */
function inLatin1(text) {
  if (/(?:\\|String\.raw.*)[\u0100-\uffff]/.test(text))
    throw new Error('an escape would change the meaning of a character');
  return text.replaceAll(/[\u0100-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/**
 * Turns a bundle into a function in a file of its own, whose bytecode can be cached (src/env/cached-script.ts). What stays in the
 * module are the imports, which it passes to that function, and the one export.
 */
async function cacheBytecode(entry, exported) {
  const file = join(outdir, entry);
  const bodyName = entry.replace(/\.js$/, '.body.js');
  const importLine = /^import (.+) from ".+";$/gm;
  const text = await readFile(file, 'utf8');
  const imports = [...text.matchAll(importLine)];
  const names = imports.flatMap(([, clause]) => clause.replaceAll(/[\w$*]+ as /g, '').match(/[\w$]+/g)).join(', ');
  const body = inLatin1(text)
    .replaceAll(importLine, '')
    .replaceAll('import.meta.url', 'moduleUrl$')
    .replaceAll('await import(', 'await importModule$(')
    .replace(`\nexport { ${exported} };`, `\nreturn ${exported};`);
  await writeFile(
    join(outdir, bodyName),
    `(function (imports$) { 'use strict'; const [moduleUrl$, importModule$, ${names}] = imports$; ${body}})\n`,
  );
  const shell = [
    ...imports.map(([line]) => line),
    "import { runCachedScript } from '../src/env/cached-script.js';",
    `const imports = [import.meta.url, (name) => import(name), ${names}];`,
    `export const script = runCachedScript(new URL('${bodyName}', import.meta.url), imports);`,
    `export const ${exported} = script.exports;`,
  ];
  await writeFile(file, `${shell.join('\n')}\n`);
  saveBytecode(pathToFileURL(join(outdir, bodyName)));
}

await rm(outdir, { recursive: true, force: true });
for (const entry of entries) {
  await build({
    input: join(dist, 'src/cli', entry),
    platform: 'node',
    tsconfig: false,
    plugins: [ownFiles, constantClasses, youngClosures],
    output: { file: join(outdir, entry), format: 'esm', topLevelVar: false, comments: false, intro: GLOBALS },
  });
}
await cacheBytecode('serve.js', 'serve');
await rm(bundle, { recursive: true, force: true });
await rename(outdir, bundle);
