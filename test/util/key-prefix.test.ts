import assert from 'node:assert/strict';
import { test } from 'node:test';
import { commandPattern } from '../../src/util/key-prefix.ts';

void test('commands on keys of one kind have one pattern', () => {
  const patterns = {
    'hgetall user:17:profile': 'HGETALL user:*',
    'GET app:session:abcdef': 'GET app:session:*',
    'GET 4711': 'GET *',
    'SCAN 38 COUNT 10': 'SCAN *',
    'LRANGE jobs 0 -1': 'LRANGE jobs',
    'CLIENT LIST': 'CLIENT LIST',
    'EVALSHA 5c8f 2 bull:mail:1 bull:mail:wait': 'EVALSHA bull:mail:*',
    'EVAL script 0 user:1': 'EVAL',
    exec: 'EXEC',
  };
  for (const [line, pattern] of Object.entries(patterns)) assert.equal(commandPattern(line.split(' ')), pattern);
});
