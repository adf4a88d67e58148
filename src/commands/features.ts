/** How a handler asks for a stored format that earlier releases cannot read (keyspace/rows/features.ts). */

import type { Feature } from '../schema/capabilities.ts';
import type { Features } from '../keyspace/rows/features.ts';
import type { View } from '../keyspace/rows/view.ts';
import { CommandError } from './errors.ts';

/** Whether the handler may write the feature's format. Throws `Miss` while the feature is being switched on. */
export function mayUseFeature(view: View, feature: Feature): boolean {
  return view.keyspace.features.refusal(feature) === undefined;
}

/** Like `mayUseFeature`, for a handler that cannot do without the feature. Throws `Miss` and `CommandError`. */
export function requireFeature(view: View, feature: Feature): void {
  const reason = view.keyspace.features.refusal(feature);
  if (reason !== undefined) throw featureError(feature, reason);
}

/** Like `requireFeature`, for a caller that can wait. Rejects with a `CommandError`. */
export async function enableFeature(features: Features, feature: Feature): Promise<void> {
  const reason = await features.enable(feature);
  if (reason !== undefined) throw featureError(feature, reason);
}

export function featureError(feature: Feature, reason: string): CommandError {
  return new CommandError(`ERR the feature ${feature} cannot be switched on yet: ${reason}; nothing was changed`);
}
