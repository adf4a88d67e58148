/** The replies of the commands on sketches at their edges. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketches } from '../../src/commands/sketches/family.ts';
import { CommandRunner } from '../support/command-runner.ts';

const SCRIPTS = {
  'Bloom filters': `
    BF.RESERVE k 1 10 => -ERR error rate must be in the range (0.000000, 1.000000)
    BF.RESERVE k nan 10 => -ERR bad error rate
    BF.RESERVE k 0.1 0 => -ERR capacity must be in the range [1, 1073741824]
    BF.RESERVE k 1e-300 1000000000 => -ERR Insufficient memory to create filter
    BF.RESERVE k 0.1 10 EXPANSION => -ERR no expansion
    BF.RESERVE k 0.1 10 NONSCALING EXPANSION 2 => -Nonscaling filters cannot expand
    BF.INSERT k NOCREATE ITEMS a => -ERR not found
    BF.INSERT k CAPACITY 2 ITEMS => -ERR wrong number of arguments for 'bf.insert' command
    BF.LOADCHUNK k 1 short => -ERR received bad data
    BF.CARD k => 0
    BF.INSERT k CAPACITY 2 ERROR 0.00001 NONSCALING ITEMS a b a c d => true,true,false,-ERR non scaling filter is full
    BF.ADD k c => -ERR non scaling filter is full
    BF.RESERVE k 0.1 10 => -ERR item exists
    BF.DEBUG k => size:2,bytes:8 bits:64 hashes:17 hashwidth:64 capacity:2 size:2 ratio:1e-05
    BF.LOADCHUNK k 10 ab => -ERR invalid chunk - Too big for current filter
    BF.ADD usual a => true
    BF.INFO usual size => 240
    CF.EXISTS k a => false
    CF.ADD k a => -WRONGTYPE Operation against a key holding the wrong kind of value`,
  'cuckoo filters': `
    CF.RESERVE k 3 => -Capacity must be in the range [2 * BUCKETSIZE, 1073741824]
    CF.RESERVE k 999 BUCKETSIZE 256 => -BUCKETSIZE: value must be in the range [1, 255]
    CF.DEL k a => -Not found
    CF.RESERVE k 1000 EXPANSION 0 => OK
    CF.INSERT k ITEMS a a a a a => 1,1,1,1,-1
    CF.ADD k a => -Filter is full
    CF.COUNT k a => 4
    CF.LOADCHUNK k 2000 a => -Couldn't load chunk!
    CF.INSERT many ITEMS${' a'.repeat(125)} => ${Array(125).fill(1).join()}
    CF.ADD many b => -Maximum expansions reached
    CF.DEL many a => true
    CF.COMPACT many => OK
    CF.ADD many b => true`,
  'count-min sketches': `
    CMS.QUERY k a => -CMS: key does not exist
    CMS.INITBYDIM k 10000000000 100 => -CMS: Insufficient memory to create the key
    CMS.INITBYPROB k 0.001 0.01 => OK
    CMS.INCRBY k a 1 b -1 => -CMS: Number cannot be negative
    CMS.INFO k => width,2000,depth,7,count,0
    CMS.INCRBY k a 4294967294 a 2 => 4294967294,-CMS: INCRBY overflow
    CMS.MERGE k 2 k k => -CMS: MERGE overflow
    CMS.MERGE k 2 k => -CMS: wrong number of keys
    EXPIRE k 100 => 1
    CMS.MERGE k 1 k WEIGHTS 0 => OK
    CMS.QUERY k a => 0
    TTL k => 100`,
  'top-k lists': `
    TOPK.RESERVE k 0 => -TopK: invalid k
    TOPK.RESERVE k 1 1 1 1 => OK
    TOPK.INCRBY k a 5 b 4 b 3 => ,,
    TOPK.COUNT k a b => 0,3
    TOPK.INCRBY k b 2 => a
    TOPK.QUERY k a b => false,true
    TOPK.LIST k COUNT => -WITHCOUNT keyword expected
    TOPK.RESERVE usual 5 => OK
    TOPK.INFO usual => k,5,width,8,depth,7,decay,0.9`,
  't-digests': `
    TDIGEST.CREATE k COMPRESSION 0 => -ERR T-Digest: compression parameter needs to be a positive integer
    TDIGEST.CREATE k => OK
    TDIGEST.ADD k 1 inf => -ERR T-Digest: val parameter needs to be a finite number
    TDIGEST.QUANTILE k 0 1 => NaN,NaN
    TDIGEST.RANK k 1 => -2
    TDIGEST.TRIMMED_MEAN k 0 1 => NaN
    TDIGEST.ADD k 40 10 30 20 => OK
    TDIGEST.QUANTILE k 0 0.3 0.5 1 => 10,20,30,40
    TDIGEST.CDF k 5 10 25 40 45 => 0,0.125,0.5,0.875,1
    TDIGEST.RANK k 5 10 25 40 45 => -1,0,2,3,4
    TDIGEST.REVRANK k 5 10 25 40 45 => 4,3,2,0,-1
    TDIGEST.BYRANK k 0 3 4 => 10,40,Infinity
    TDIGEST.BYREVRANK k 0 3 4 => 40,10,-Infinity
    TDIGEST.TRIMMED_MEAN k 0.25 1 => 30
    EXPIRE k 9 => 1
    TDIGEST.MERGE k 1 k => OK
    TTL k => -1
    TDIGEST.RANK k 99 => 8
    TDIGEST.MERGE k 1 k OVERRIDE => OK
    TDIGEST.RANK k 99 => 8
    TDIGEST.MERGE new 1 new => -ERR T-Digest: key does not exist
    EXPIRE k 9 => 1
    TDIGEST.RESET k => OK
    TTL k => 9
    TDIGEST.MIN k => NaN`,
};

for (const [name, script] of Object.entries(SCRIPTS)) {
  void test(name, async () => {
    const runner = new CommandRunner(sketches.commands);
    for (const line of script.trim().split(/\n +/)) {
      const [command = ''] = line.split(' => ');
      assert.equal(`${command} => ${String(await runner.line(command))}`, line);
    }
  });
}
