/** What an administrator does with the Debian package. Each scenario begins and ends with a running service under load. */

import assert from 'node:assert/strict';
import { ROOT } from '../check/steps.ts';
import { GUEST_HOST } from '../guest/debian-guest.ts';
import { manualCommands } from '../support/manual-commands.ts';
import { versionOf } from '../support/package-version.ts';
import { eventually } from '../support/until.ts';
import { fileNameOf } from './packages.ts';
import { PASSWORD, type Service } from './service.ts';

export const RELEASED_VERSION = '0.6.0';

const INSTALL = manualCommands('Debian and Ubuntu', 1);
const BACKUP = manualCommands('Backing up the service');
const RESTORE = manualCommands('Backing up the service', 1);
const EDIT = manualCommands('Restarting and reloading');
const RELOAD = manualCommands('Restarting and reloading', 1);
const UPGRADE = manualCommands('Upgrading and removing the package');
const PURGE = manualCommands('Upgrading and removing the package', 1);

const LOG = '/var/log/kvorum/kvorum.log';
/** Half of the slots move to the second shard, on one emulated core. */
const MOVE_MS = 900_000;

export async function install(service: Service, commands = INSTALL): Promise<void> {
  await service.follow(commands, [`bind 127.0.0.1 ${GUEST_HOST}`, `requirepass ${PASSWORD}`]);
  // systemctl returns only when the node serves, so this is not repeated.
  await service.ask('PING');
  await service.startLoad();
}

/** Checks that `stop` lets the running server end by itself, instead of killing it. */
async function assertStopsCleanly(service: Service, stop: () => Promise<unknown>): Promise<void> {
  const [pid, invocation] = [await service.show('MainPID'), await service.show('InvocationID')];
  await stop();
  const log = await service.guest.shell(`sudo journalctl --output cat _SYSTEMD_INVOCATION_ID=${invocation}`);
  assert.match(log, new RegExp(`^${pid}:.* bye$`, 'm'));
}

async function sandbox(service: Service): Promise<void> {
  const { guest } = service;
  const pid = await service.show('MainPID');
  assert.equal(await service.info('process_id'), pid);
  assert.equal(await guest.shell(`stat -c %U /proc/${pid}`), 'kvorum');
  assert.match(await guest.shell(`cat /proc/${pid}/status`), /CapBnd:\t0+\n[^]*NoNewPrivs:\t1\nSeccomp:\t2/);
  await service.ask('SAVE');
  assert.equal(await service.ask('EVAL', "return redis.call('ECHO', 'lua')", '0'), 'lua');
  await service.ask('CONFIG', 'SET', 'maxclients', '77');
  await service.ask('CONFIG', 'REWRITE');
  assert.equal(await guest.shell('sudo grep ^maxclients /etc/kvorum/kvorum.conf'), 'maxclients 77');

  // The user owns the new directory, so only the sandbox keeps the node out of it.
  await assertStopsCleanly(service, () => guest.shell('sudo systemctl stop kvorum; sudo mv /var/lib/kvorum /srv/'));
  await assert.rejects(service.follow(EDIT, ['dir /srv/kvorum']), /Job for kvorum.service failed/);
  await guest.shell(`
    sudo systemctl stop kvorum
    sudo journalctl --unit kvorum --grep '/srv/kvorum is on a read-only file system'
    printf '[Service]\\nReadWritePaths=/srv/kvorum\\n' | sudo systemctl edit --stdin kvorum
    sudo systemctl start kvorum`);
  await service.load.progress();
  await service.load.audit(await service.connect());
  await guest.shell(`
    sudo systemctl stop kvorum
    sudo systemctl revert kvorum
    sudo mv --no-target-directory /srv/kvorum /var/lib/kvorum`);
  await service.follow(EDIT, ['dir /var/lib/kvorum']);
}

/** Restores the snapshot in place of the data. */
async function backup(service: Service): Promise<void> {
  const { load } = service;
  const kept = [...load.acknowledged];
  await service.follow(BACKUP);
  await load.progress();
  await load.stop();
  await load.audit(await service.connect());
  await service.follow(RESTORE);
  await load.audit(await service.connect(), kept);
  assert.equal(await service.ask('GET', load.acknowledged.at(-1) ?? ''), null);
  await service.startLoad();
  service.load.errors.push(...load.errors);
}

/** Reloads the service, whose log file is moved away first. No client may notice. */
async function assertReloads(service: Service): Promise<void> {
  const { guest } = service;
  const [pid, client] = [await service.show('MainPID'), await service.connect()];
  await guest.shell(`sudo mv ${LOG} ${LOG}.old`);
  await service.follow(RELOAD);
  await eventually(() => guest.shell(`sudo grep 'SIGHUP: reopened' ${LOG}`));
  assert.equal(await service.show('MainPID'), pid);
  await service.load.audit(client);
}

async function reload(service: Service): Promise<void> {
  await service.follow(EDIT, [`logfile ${LOG}`]);
  await assertReloads(service);
  await service.guest.shell(`sudo logrotate --force /etc/logrotate.d/kvorum; sudo test -s ${LOG}.1`);
  await service.follow(EDIT, ['logfile ""']);
}

async function crash(service: Service): Promise<void> {
  const pid = await service.show('MainPID');
  await service.guest.shell(`sudo bash -c 'kill -KILL ${pid}'`);
  await eventually(async () => assert.notEqual(await service.info('process_id'), pid));
  assert.equal(await service.show('NRestarts'), '1');
}

async function reboot(service: Service): Promise<void> {
  await assertStopsCleanly(service, () => service.guest.reboot());
  await service.ask('PING');
}

async function shards(service: Service): Promise<void> {
  // Under emulation, a shard can take seconds to answer the other.
  await service.follow(EDIT, ['shards 2', 'request-timeout 60000', `logfile ${LOG}`]);
  await eventually(async () => {
    const members = (await service.ask('KV.MEMBERS')) as unknown[][];
    assert.deepEqual(
      members.map((fields) => fields[fields.indexOf('slots') + 1]),
      [8192, 8192],
    );
    assert.match(String(await service.ask('CLUSTER', 'INFO')), /cluster_slots_moving:0\r/);
  }, MOVE_MS);
  await assertReloads(service);
  await service.follow(EDIT, ['logfile ""']);
  await reboot(service);
}

/** Purges the package and deletes its data, to start again with the last release. */
async function upgrade(service: Service): Promise<void> {
  const { guest, load } = service;
  const version = versionOf(ROOT);
  await load.stop();
  await assertStopsCleanly(service, () => service.follow(PURGE));
  assert.equal(await service.show('ActiveState'), 'inactive');
  await guest.shell('sudo rm -r /var/lib/kvorum');
  await install(service, INSTALL.replace(fileNameOf(version), fileNameOf(RELEASED_VERSION)));
  service.load.errors.push(...load.errors);
  assert.equal(await service.info('kvorum_version'), RELEASED_VERSION);
  await assertStopsCleanly(service, () => service.follow(UPGRADE));
  assert.equal(await service.info('kvorum_version'), version);
  await service.follow(RELOAD);
  await reboot(service);
}

export const SCENARIOS = { sandbox, backup, reload, crash, reboot, upgrade, shards } as const;
