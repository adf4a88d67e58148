/** Completes the parts of a definition that depend on the cluster: its features and its clocks. */

import { checkMayChangeCatalog } from '../service/catalog-store.ts';
import { mayUseFeature, requireFeature } from '../../commands/features.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { takeCutoff } from '../../dispatch/cutoff.ts';
import { awaited, untilLoaded } from '../../commands/waiting.ts';
import { CHINESE } from '../query/chinese.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { RELEASED_ANALYZER } from '../query/languages.ts';
import type { Call } from './ft-row.ts';

export function* completed(call: Call, definition: IndexDefinition): Sliced<IndexDefinition> {
  const { skippedStamp, idleSeconds, language } = definition;
  if (skippedStamp !== undefined) return { ...definition, skippedStamp: yield* stampToSkip(call) };
  if (idleSeconds !== undefined || language === CHINESE)
    yield* untilLoaded(() => requireFeature(call.view, 'index-options'));
  const isNew = yield* untilLoaded(() => mayUseFeature(call.view, 'index-options'));
  return isNew ? definition : { ...definition, analyzer: RELEASED_ANALYZER };
}

/** Returns the timestamp up to which SKIPINITIALSCAN skips keys. In a cluster that takes about a second. */
export function* stampToSkip(call: Call): Sliced<number> {
  const { view, server } = call;
  // A script would start over after the wait, and never come to this refusal.
  checkMayChangeCatalog(call);
  const { hlc } = server.keyspace;
  yield* untilLoaded(() => requireFeature(view, 'index-options'));
  return view.isGiven ? yield* awaited(takeCutoff(hlc, server.env.timers, true)) : hlc.next();
}
