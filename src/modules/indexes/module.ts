/** Builds and maintains this node's secondary indexes (keyspace/indexes/). */

import { defineModule } from '../../kernel/module.ts';

/** How often a node with an index in the older format asks whether it may convert it. */
const CONVERSION_POLL_MS = 1_000;

export const indexesModule = defineModule({
  name: 'indexes',
  create({ env, config, server, jobs }) {
    const { indexes, features } = server.keyspace;
    // Before a node serves, it may not know its cluster, and would decide as if it were alone.
    let isServing = false;
    let isAsking = false;
    const mustAsk = (): boolean => isServing && indexes.stored.some(({ segments }) => segments === undefined);
    const convert = (): void => {
      if (isAsking || !mustAsk()) return;
      isAsking = true;
      jobs.job({ name: 'index-format', isDetached: true }, async ({ sleep }) => {
        for (await sleep(CONVERSION_POLL_MS); mustAsk(); await sleep(CONVERSION_POLL_MS)) {
          if ((await features.enable('search-segments')) === undefined && isServing) indexes.review();
        }
        isAsking = false;
      });
    };
    indexes.onChanged.listen(convert);
    return {
      start: () => indexes.start({ env, keysPerSecond: () => config.get('index-backfill-rate') }),
      ready() {
        isServing = true;
        convert();
      },
      drain: () => void (isServing = false),
    };
  },
});
