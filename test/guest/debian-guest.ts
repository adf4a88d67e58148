/** An emulated machine that boots Debian with systemd, and runs the commands of its administrator. */

import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { must } from '../../src/util/assert.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { debianRoot } from './debian-root.ts';
import { Emulator, newDisk } from './emulator.ts';

export const GUEST_HOST = '10.246.1.2';
/** The suite's end of the guest's only link. */
export const SUITE_HOST = '10.246.1.1';
export const GUEST_LINK = 'guest';
/** Where the commands run. */
export const HOME = '/home/admin';

const SHELL_PORT = 7022;
const COMMAND_SECONDS = 900;
const PACKAGES = 'linux-image-cloud-amd64 initramfs-tools systemd-sysv udev dbus kmod e2fsprogs adduser sudo';

/** The guest has no default route. In place of SSH, which is slow under emulation, a socket takes one script for each connection. */
const FILES = {
  '/etc/hostname': 'guest\n',
  '/etc/hosts': '127.0.0.1 localhost guest\n',
  '/etc/fstab': '/dev/vda / ext4 defaults 0 0\n',
  '/etc/sudoers.d/admin': 'admin ALL=(ALL) NOPASSWD: ALL\n',
  '/etc/systemd/network/suite.network': `[Match]\nName=eth0\n[Network]\nAddress=${GUEST_HOST}/24\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n`,
  '/etc/systemd/system/shell.socket': `[Socket]\nListenStream=${SHELL_PORT}\nAccept=yes\n[Install]\nWantedBy=sockets.target\n`,
  '/etc/systemd/system/shell@.service': `[Service]\nExecStart=/bin/sh /etc/shell\nStandardInput=socket\nUser=admin\nWorkingDirectory=${HOME}\n`,
  '/etc/shell': `timeout ${COMMAND_SECONDS} bash -eo pipefail -c "$(cat)" </dev/null 2>&1\nprintf '\\n%s' $?\n`,
};

const SET_UP = `
  useradd --home-dir ${HOME} admin
  mkdir -p ${HOME}
  chown -R admin: ${HOME}
  systemctl --quiet enable shell.socket systemd-networkd
  systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer`;

export interface GuestOptions {
  /** What `guestRoot` has returned. It stays unchanged. */
  readonly root: string;
  readonly memoryMiB: number;
  /** Further files by their paths in the guest: their contents, and files of this machine. */
  readonly files?: Readonly<Record<string, string>>;
  readonly copies?: Readonly<Record<string, string>>;
  /** The images of further disks, from /dev/vdb on. */
  readonly spareDisks?: readonly string[];
}

/** Returns a root file system with what every guest needs, and these packages. Call it before entering namespaces. */
export function guestRoot(packages: readonly string[]): string {
  return debianRoot([...PACKAGES.split(' '), ...packages]);
}

function systemDisk({ root, files = {}, copies = {} }: GuestOptions): string {
  const [upper, work, merged] = [scratch(), scratch(), scratch()];
  const placeOf = (path: string): string => {
    mkdirSync(dirname(merged + path), { recursive: true });
    return merged + path;
  };
  execFileSync('mount', [
    '-t',
    'overlay',
    'overlay',
    '-o',
    `lowerdir=${root},upperdir=${upper},workdir=${work}`,
    merged,
  ]);
  try {
    for (const [path, content] of Object.entries({ ...FILES, ...files })) writeFileSync(placeOf(path), content);
    for (const [path, source] of Object.entries(copies)) copyFileSync(source, placeOf(path));
    execFileSync('chroot', [merged, 'sh', '-ec', SET_UP], { stdio: 'pipe' });
    return newDisk(merged);
  } finally {
    execFileSync('umount', [merged]);
  }
}

export class DebianGuest {
  private readonly emulator: Emulator;

  /** Requires: the suite has namespaces of its own, and no other guest. */
  constructor(options: GuestOptions) {
    const { root, memoryMiB, spareDisks = [] } = options;
    const boot = join(root, 'boot');
    const bootFile = (prefix: string): string =>
      join(
        boot,
        must(
          readdirSync(boot).find((name) => name.startsWith(prefix)),
          `${boot} has ${prefix}`,
        ),
      );
    const link = `ip tuntap add $1 mode tap; ip address add ${SUITE_HOST}/24 dev $1; ip link set $1 up`;
    execFileSync('sh', ['-ec', link, 'sh', GUEST_LINK]);
    this.emulator = new Emulator({
      kernel: bootFile('vmlinuz'),
      ramDisk: bootFile('initrd'),
      kernelWords: 'root=/dev/vda net.ifnames=0',
      memoryMiB,
      disks: [systemDisk(options), ...spareDisks],
      network: `tap,ifname=${GUEST_LINK},script=no,downscript=no`,
    });
  }

  /** Resolves when systemd has started all units, and rejects if one has failed. */
  async boot(): Promise<void> {
    this.emulator.switchOn();
    await this.emulator.until('the guest runs commands', async () => (await this.shell('echo up')) === 'up');
    await this.shell('sudo systemctl is-system-running --wait || { systemctl --failed; false; }');
  }

  async reboot(): Promise<void> {
    // The delay lets this command return first.
    await this.shell('sudo systemd-run --on-active=2 --timer-property=AccuracySec=100ms systemctl reboot');
    await until('the guest has shut down', () => !this.emulator.isRunning);
    await this.boot();
  }

  /** Runs a script in Bash as a user who may use sudo. Returns its output, and rejects if a command fails. */
  async shell(script: string): Promise<string> {
    const answer = await text(connect({ host: GUEST_HOST, port: SHELL_PORT }).end(script));
    if (!answer.endsWith('\n0')) throw new Error(`this has failed in the guest: ${script}\n${answer}`);
    return answer.slice(0, -1).trim();
  }
}
