/** Builds and maintains this node's secondary indexes (keyspace/indexes/). */

import { defineModule } from '../../kernel/module.ts';

export const indexesModule = defineModule({
  name: 'indexes',
  create({ env, config, server }) {
    const { indexes } = server.keyspace;
    return {
      start: () => indexes.start({ env, keysPerSecond: () => config.get('index-backfill-rate') }),
    };
  },
});
