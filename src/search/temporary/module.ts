/** Drops a TEMPORARY index and its keys when no member has used it for its time. */

import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { Args } from '../../commands/args.ts';
import { ErrorReply } from '../../commands/reply.ts';
import { defineModule } from '../../kernel/module.ts';
import { LOCAL_RUNNER } from '../../dispatch/local-runner.ts';
import { NO_MACHINE } from '../../dispatch/machine.ts';
import { standInFor } from '../../dispatch/no-connection.ts';
import type { Index } from '../service/search-service.ts';
import { bytesOf } from '../../util/bytes.ts';
import { searchModule } from '../module.ts';
import { IndexUses } from './index-uses.ts';

const CHECK_MS = 500;

const INDEX_IDLE = method({
  name: 'INDEX_IDLE',
  number: 208,
  since: '53a3ffc2',
  route: 'any → all',
  purpose: 'tell whether a temporary index has been unused for its time',
  request: wire.text,
  answer: wire.flag,
});

export const temporaryIndexesModule = defineModule({
  name: 'temporary-indexes',
  needs: { search: searchModule },
  methods: [INDEX_IDLE],
  create({ env, server, state, jobs, peers, hooks, cluster }, needs) {
    const runner = hooks.later(LOCAL_RUNNER);
    const { catalog, onUsed } = needs.search.searches;
    const uses = new IndexUses(env.clock);
    uses.follow(catalog.known ?? []);
    catalog.value.onChange.listen((indexes) => uses.follow(indexes));
    onUsed.listen(({ name }) => uses.used(name));
    state.listen(uses);
    peers.serve(INDEX_IDLE, (id) => uses.idle.some((index) => index.id === id));

    const dropIfIdle = async ({ id, definition }: Index): Promise<void> => {
      const members = cluster?.keeper.topology?.members ?? [];
      // All members must answer anyway, so the first one can do the work.
      if (members[0]?.id !== cluster?.keeper.self) return;
      const answers = await peers.askAll(INDEX_IDLE, id);
      if (answers.filter(Boolean).length < Math.max(members.length, 1)) return;
      const client = standInFor(server, { isResp3: false, database: 0 });
      const reply = await runner().run(client, Args.ofList(['ft.dropindex', bytesOf(definition.name), 'DD']));
      const index = definition.name;
      if (reply instanceof ErrorReply)
        env.log.warn('failed to drop an unused temporary index; it will be retried', { index, reason: reply.message });
      else env.log.info('dropped an unused temporary index and its keys', { event: 'data', index });
    };
    jobs.every({ name: 'temporary-indexes', intervalMs: CHECK_MS, isDetached: true }, async () => {
      // A tool that opens the directory leaves the keys alone, and a follower leaves them to its source.
      if (!uses.isListening || server.machine === NO_MACHINE || server.following.isOn) return;
      for (const index of uses.idle) await dropIfIdle(index);
    });
    return {};
  },
});
