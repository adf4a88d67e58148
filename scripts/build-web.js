/** Makes dist/web, the page of the web console, from web/. The libraries are bundled, and their licences come along. */

import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const outdir = join(root, 'dist/web');

const LIBRARIES = ['preact', 'uplot'];

const read = (path) => readFile(join(root, path), 'utf8');

await mkdir(outdir, { recursive: true });
await build({
  input: join(root, 'web/main.tsx'),
  platform: 'browser',
  tsconfig: join(root, 'web/tsconfig.json'),
  output: {
    file: join(outdir, 'app.js'),
    format: 'esm',
    minify: true,
    postBanner: `/* Includes ${LIBRARIES.join(' and ')}: see licenses.txt. */`,
  },
});
for (const name of ['index.html', 'icon.svg']) await copyFile(join(root, 'web', name), join(outdir, name));

const styles = await Promise.all(['node_modules/uplot/dist/uPlot.min.css', 'web/app.css'].map(read));
await writeFile(join(outdir, 'app.css'), styles.join('\n'));

const licenses = LIBRARIES.map(async (name) => `${name}\n\n${await read(`node_modules/${name}/LICENSE`)}`);
await writeFile(join(outdir, 'licenses.txt'), (await Promise.all(licenses)).join('\n\n'));
