import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ROOT } from '../check/steps.ts';
import { isOfSdk, sdkIn } from './aws-sdk.ts';

test('package.json pins every package of the AWS SDK, since the lock file reaches no user', () => {
  const { dependencies } = JSON.parse(readFileSync(`${ROOT}package.json`, 'utf8')) as {
    dependencies: Record<string, string>;
  };
  assert.notDeepEqual(sdkIn(ROOT), []);
  assert.deepEqual(Object.entries(dependencies).filter(isOfSdk), sdkIn(ROOT));
});
