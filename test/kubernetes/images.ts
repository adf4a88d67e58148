/** Builds images by the last stage of the Containerfile. The base is this machine's file system, so an image is one layer. */

import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { instructions } from '../packages/containerfile.ts';

const layers = new Map<string, string>();

/** `context` is the checkout, and `program` the folder that the first stage would have built. */
export function buildImage(name: string, context: string, program: string): void {
  const [layer, work, root] = ['layer', 'work', 'root'].map((part) => `/run/images/${layers.size}/${part}`) as [
    string,
    string,
    string,
  ];
  for (const folder of [layer, work, root]) mkdirSync(folder, { recursive: true });
  execFileSync('mount', ['-t', 'overlay', 'overlay', '-o', `lowerdir=/,upperdir=${layer},workdir=${work}`, root]);
  for (const { keyword, text } of instructions) {
    if (keyword === 'RUN') execFileSync('chroot', [root, 'sh', '-ec', text]);
    if (keyword !== 'COPY') continue;
    const [source = '', target = ''] = text.split(' ').slice(-2);
    mkdirSync(join(root, target), { recursive: true });
    execFileSync('cp', ['-R', text.startsWith('--from') ? `${program}/.` : join(context, source), join(root, target)]);
  }
  execFileSync('chmod', ['-R', 'a+rX', `${root}/usr/lib/kvorum`]);
  execFileSync('chmod', ['a+x', `${root}/usr/lib/kvorum/dist/src/main.js`]);
  execFileSync('umount', [root]);
  layers.set(name, layer);
}

export function layerOf(image: string): string {
  const layer = layers.get(image);
  if (layer === undefined) throw new Error(`there is no image ${image}`);
  return layer;
}
