/** The Debian package from its build to its purge, with the data of a release. The tests depend on their order. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fill } from '../released/fill.ts';
import { releasedMain } from '../released/release.ts';
import { startKvorum } from '../support/server-process.ts';
import { CHECKOUT, eventually, run, Sandbox } from './sandbox.ts';

const shared = mkdtempSync(join(tmpdir(), 'kvorum-debian-'));
let sandbox: Sandbox;
let written: string[];

before(async () => {
  await run('sh', [join(CHECKOUT, 'packaging/debian/build.sh'), shared]);
  const old = await startKvorum({ main: releasedMain('f7e18b6'), directory: join(shared, 'released') });
  written = await fill('f7e18b6', old.port, false).finally(() => old.stop());
  sandbox = await Sandbox.create(shared);
});
after(async () => {
  await sandbox?.destroy();
  rmSync(shared, { recursive: true, force: true });
});

const READ_CONTENTS = `
  import { readContents } from '${new URL('../released/contents.js', import.meta.url).href}';
  console.log((await readContents(6379, false)).join('\\n'));`;

void test('the package installs with a valid unit, and does not enable it', async () => {
  await sandbox.shell('dpkg --install /mnt/kvorum_*.deb');
  assert.equal(await sandbox.shell('systemd-analyze verify /lib/systemd/system/kvorum.service 2>&1'), '');
  assert.equal(await sandbox.shell('systemctl is-enabled kvorum || true'), 'disabled');
  assert.equal(
    await sandbox.shell('stat -c "%U %a" /etc/kvorum/kvorum.conf /var/lib/kvorum'),
    'kvorum 640\nkvorum 750',
  );
});

void test("the unit's command runs as the user kvorum, and serves the data of f7e18b6", async () => {
  await sandbox.shell(`
    cp -R /mnt/released/. /var/lib/kvorum
    chown -R kvorum: /var/lib/kvorum
    unit() { sed -n "s/^$1=//p" /lib/systemd/system/kvorum.service; }
    setpriv --reuid "$(unit User)" --regid "$(unit Group)" --clear-groups --no-new-privs $(unit ExecStart) >/mnt/log 2>&1 &
    echo $! >/mnt/pid`);
  await eventually(() => sandbox.shell('redis-cli -p 6379 ping || { cat /mnt/log; false; }'));
  assert.equal(await sandbox.shell('stat -c %U "/proc/$(cat /mnt/pid)"'), 'kvorum');
  const contents = await sandbox.shell('node --input-type=module --eval "$1"', READ_CONTENTS);
  assert.deepEqual(contents.split('\n'), written);
  const rewrite = 'redis-cli -p 6379 config set maxclients 77; redis-cli -p 6379 config rewrite';
  assert.equal(await sandbox.shell(rewrite), 'OK\nOK');
  await sandbox.shell('kill "$(cat /mnt/pid)"');
  await eventually(() => sandbox.shell('grep bye /mnt/log'));
});

void test('installing again keeps the configuration', async () => {
  await sandbox.shell('dpkg --install /mnt/kvorum_*.deb');
  assert.equal(await sandbox.shell('grep ^maxclients /etc/kvorum/kvorum.conf'), 'maxclients 77');
});

void test('removing and purging leave only the data, unchanged', async () => {
  const checksums = (): Promise<string> => sandbox.shell('find /var/lib/kvorum -type f -exec sha256sum {} + | sort');
  const data = await checksums();
  assert.match(data, /manifest/);
  await sandbox.shell('dpkg --remove kvorum; test ! -e /usr/lib/kvorum; test -e /etc/kvorum/kvorum.conf');
  assert.match(await sandbox.shell('dpkg --purge kvorum'), /The data in \/var\/lib\/kvorum was kept/);
  const left = 'find /etc /usr/bin /usr/lib /usr/share/doc /var/lib /var/log -name "kvorum*"';
  assert.equal(await sandbox.shell(left), '/var/lib/kvorum');
  assert.equal(await checksums(), data);
});
