/** Declares the commands and data types that Redis 8 has in its module RedisBloom. */

import type { Family } from '../family.ts';
import { bloomType } from './bloom-encoding.ts';
import { bloomCommands } from './bloom.ts';
import { countMinType } from './count-min-sketch.ts';
import { countMinCommands } from './count-min.ts';
import { cuckooType } from './cuckoo-encoding.ts';
import { cuckooCommands } from './cuckoo.ts';
import { digestType } from './stored-digest.ts';
import { digestCommands } from './t-digest.ts';
import { topKType } from './top-k-encoding.ts';
import { topKCommands } from './top-k.ts';

export const sketches: Family = {
  noun: 'filters and sketches',
  module: { name: 'bf', version: 80_800, commandPrefixes: ['bf.', 'cf.', 'cms.', 'topk.', 'tdigest.'] },
  commands: [...bloomCommands, ...cuckooCommands, ...countMinCommands, ...topKCommands, ...digestCommands],
  consoleCommands:
    'bf.reserve bf.info cf.reserve cf.info cms.initbyprob cms.info topk.reserve topk.info tdigest.create tdigest.info',
  types: [bloomType, cuckooType, countMinType, topKType, digestType],
};
