/** The capabilities of the releases that announce none. */

import { textOf } from '../util/bytes.ts';
import type { BusOutcome } from './bus-core.ts';
import { busMethod, METHOD_ANSWERED, METHOD_FAILED } from './bus-method.ts';
import { capabilitiesOf, type CapabilitySet } from '../schema/capabilities.ts';

/** Releases 967697f and f7e18b6 announce nothing. Only the second knows this method, which tells them apart. */
export const RELEASE_PROBE = busMethod.TAKES_DIRECT;

/**
 * Infers the set of a peer that announced none, from the outcome of RELEASE_PROBE. Returns undefined if the outcome
 * proves nothing, for example because the peer was busy or still belonged to another cluster.
 */
export function inferCapabilities(outcome: BusOutcome): CapabilitySet | undefined {
  if (outcome.kind !== 'answered') return undefined;
  const { method, payload } = outcome.message;
  if (method === METHOD_ANSWERED) return capabilitiesOf('f7e18b6');
  const isUnknownMethod = method === METHOD_FAILED && textOf(payload) === `this node knows no method ${RELEASE_PROBE}`;
  return isUnknownMethod ? capabilitiesOf('967697f') : undefined;
}
