/** Builds what the emulated machine boots from: Debian's kernel, an initial RAM disk with BusyBox, and a disk with Node.js and Kvorum. */

import { execFileSync } from 'node:child_process';
import { chmodSync, cpSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { ROOT } from '../check/steps.ts';
import { newDisk } from '../guest/emulator.ts';
import { refuse } from '../support/command-line.ts';
import { scratch } from '../support/scratch.ts';
import { TIME_PORT } from './time-server.ts';

/** QEMU's own network gives the guest this address. */
export const GUEST_HOST = '10.0.2.15';

/** In the order in which they depend on each other. The cloud kernel has ext4 built in. */
const MODULES =
  'virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk failover net_failover virtio_net';

/** The kernel hands it the words after `--` on its command line. */
const INIT = `#!/busybox sh
set -e
/busybox mkdir -p /bin /dev /system
/busybox --install -s /bin
for module in ${MODULES}; do [ ! -e /$module.ko ] || insmod /$module.ko; done
mount -t devtmpfs none /dev
mount -t ext4 -o ro /dev/vda /system
mount -t ext4 /dev/vdb /system/data
mount -t proc none /system/proc
mount -t devtmpfs none /system/dev
mount -t tmpfs none /system/tmp
ip link set lo up
ip link set eth0 up
ip addr add ${GUEST_HOST}/24 dev eth0
ip route add default via 10.0.2.2
date -u -s @$(nc 10.0.2.2 ${TIME_PORT})
chroot /system /node "$@" 2>&1 | cat
`;

/** Node.js loads this file first to make a build without fsync. */
export const NO_FSYNC = '/no-fsync.cjs';
const NO_FSYNC_SOURCE = `const fs = require('node:fs');
fs.fdatasync = fs.fsync = (_, done) => setImmediate(done, null);
fs.fdatasyncSync = fs.fsyncSync = () => {};
require('node:module').syncBuiltinESMExports();`;

export interface Images {
  readonly kernel: string;
  readonly ramDisk: string;
  readonly system: string;
}

function outputOf(program: string, words: readonly string[]): string {
  return execFileSync(program, words, { cwd: ROOT, encoding: 'utf8' }).trim();
}

function ramDiskOf(modules: string): string {
  const folder = scratch();
  for (const path of readdirSync(modules, { recursive: true, encoding: 'utf8' })) {
    if (path.endsWith('.ko') && MODULES.split(' ').includes(basename(path, '.ko')))
      cpSync(join(modules, path), join(folder, basename(path)));
  }
  cpSync('/bin/busybox', join(folder, 'busybox'));
  writeFileSync(join(folder, 'init'), INIT);
  chmodSync(join(folder, 'init'), 0o755);
  const path = join(scratch(), 'initrd');
  execFileSync('sh', ['-c', `find . | busybox cpio -o -H newc > ${path}`], { cwd: folder, stdio: 'ignore' });
  return path;
}

function systemDisk(): string {
  const folder = scratch();
  const copy = (from: string, to = from): void =>
    cpSync(from, join(folder, to), { recursive: true, dereference: true });
  // Some builds of Node.js find their libraries relative to the executable, so it keeps its path.
  copy(process.execPath);
  symlinkSync(process.execPath, join(folder, 'node'));
  const packages = outputOf('npm', ['ls', '--omit=dev', '--all', '--parseable']).split('\n').slice(1);
  for (const path of ['package.json', 'dist/src', 'dist/bundle', ...packages.map((each) => relative(ROOT, each))])
    copy(ROOT + path, path);
  // The native addons need the last one.
  const libraries = outputOf('ldd', [process.execPath]).match(/\/\S+/g) ?? [];
  for (const library of [...libraries, '/lib/x86_64-linux-gnu/librt.so.1']) copy(library);
  for (const name of ['data', 'proc', 'dev', 'tmp']) copy(scratch(), name);
  writeFileSync(folder + NO_FSYNC, NO_FSYNC_SOURCE);
  return newDisk(folder);
}

/** `root` is where Debian's package linux-image-cloud-amd64 is installed or unpacked. */
export function buildImages(root: string): Images {
  const name =
    readdirSync(join(root, 'boot')).findLast((each) => /^vmlinuz-.*-cloud-amd64$/.test(each)) ??
    refuse(`${join(root, 'boot')} has no kernel of linux-image-cloud-amd64`);
  const modules = join(root, 'lib/modules', name.replace('vmlinuz-', ''));
  return { kernel: join(root, 'boot', name), ramDisk: ramDiskOf(modules), system: systemDisk() };
}
