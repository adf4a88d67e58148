/** Builds and maintains this node's secondary indexes, and serves the FT.* commands. */

import { dictionaryCommands } from './commands/dictionaries.ts';
import { suggestionCommands } from './commands/suggestions.ts';
import { defineModule } from '../kernel/module.ts';
import { LocalIndexes } from './index/local-indexes.ts';
import { INDEX_CATALOG } from '../dispatch/node-services.ts';
import { savedIndexOf } from './service/saved-index.ts';
import { Searches } from './service/searches.ts';
import { searchCommands } from './commands/search-commands.ts';
import { memoryModule } from '../wiring/memory/module.ts';

/** How often a node with an index in the older format asks whether it may convert it. */
const CONVERSION_POLL_MS = 1_000;

/**
 * Only a store of tens of gigabytes fills the engine's index cache, so search indexes may borrow this share of what is
 * free. The rest covers the blobs that they have evicted, and that are not yet collected.
 */
const LENT_SHARE = 0.5;

export const searchModule = defineModule({
  name: 'search',
  needs: { memory: memoryModule },
  async load({ keyspace: { store, state, features }, memoryPlan }, { hasLostRecords }) {
    const indexes = new LocalIndexes(store, state, (feature) => features.isOn(feature));
    indexes.upkeep.setMemory(memoryPlan.otherCacheBytes);
    await indexes.load(hasLostRecords);
    return indexes;
  },
  create({ env, config, engine, server, jobs, hooks }, needs, indexes) {
    const { features } = server.keyspace;
    const searches = new Searches(server, indexes);
    hooks.provide(INDEX_CATALOG, {
      stamp: () => (features.isOn('search') ? searches.catalog.stamp : 0),
      saved: () => (searches.catalog.known ?? []).map(savedIndexOf),
      dropAll: () => searches.dropAllShared(),
    });
    needs.memory.onChecked.listen(() => indexes.upkeep.setLoan(LENT_SHARE * engine.spareIndexCacheBytes));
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
      searches,
      prepare: () => indexes.start({ env, keysPerSecond: () => config.get('index-backfill-rate') }),
      ready() {
        isServing = true;
        convert();
      },
      drain: () => void (isServing = false),
    };
  },
  commands: (parts) => searchCommands(() => parts().searches),
  dataCommands: [...suggestionCommands, ...dictionaryCommands],
});
