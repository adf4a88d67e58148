/** Runs Debian's postinst on a temporary directory. `chown` only records its arguments, so the test needs no root. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { linkSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { scratch } from '../support/scratch.ts';

const POSTINST = readFileSync(new URL('../../../packaging/debian/postinst', import.meta.url), 'utf8');

const modeOf = (path: string): number => statSync(path).mode & 0o777;

/** `makeConfig` creates kvorum.conf, and may link it to `other`. */
function configure(makeConfig: (other: string, config: string) => void) {
  const root = scratch();
  const [bin, etc, other] = [join(root, 'bin'), join(root, 'etc/kvorum'), join(root, 'other')];
  const config = join(etc, 'kvorum.conf');
  for (const directory of [bin, etc]) mkdirSync(directory, { recursive: true });
  const programs = { chown: `echo "$@" >>'${root}/chowns'`, getent: 'true', 'dpkg-statoverride': 'false' };
  for (const [name, text] of Object.entries(programs)) {
    writeFileSync(join(bin, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  }
  writeFileSync(other, '', { mode: 0o600 });
  makeConfig(other, config);
  const script = POSTINST.replaceAll(/ (\/(?:etc|var)\/)/g, ` ${root}$1`);
  execFileSync('sh', ['-c', script, 'postinst', 'configure'], {
    env: { PATH: `${bin}:${process.env['PATH']}` },
  });
  const chowns = readFileSync(join(root, 'chowns'), 'utf8').replaceAll(root, '').trimEnd().split('\n');
  return { etc, config, other, chowns };
}

test('postinst gives the configuration to the service user, while only root can replace it', () => {
  const { etc, config, chowns } = configure((_other, path) => writeFileSync(path, '', { mode: 0o600 }));
  assert.deepEqual([modeOf(etc), modeOf(config)], [0o750, 0o640]);
  assert.deepEqual(chowns.slice(-4), [
    'kvorum:kvorum /etc/kvorum',
    'root /etc/kvorum',
    'kvorum:kvorum /etc/kvorum/kvorum.conf',
    `${statSync(etc).uid} /etc/kvorum`,
  ]);
});

for (const [kind, link] of Object.entries({ symbolic: symlinkSync, hard: linkSync })) {
  test(`postinst leaves the target of a ${kind} link alone`, () => {
    const { other, chowns } = configure(link);
    assert.equal(modeOf(other), 0o600);
    assert.doesNotMatch(chowns.join('\n'), /kvorum\.conf|other/);
  });
}
