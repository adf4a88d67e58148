/**
 * The default of `acl-keyspace-commands`, which belongs to the data, so that an upgrade takes no right away. It is the
 * named value `acl-default` in the manifest, which checkpoints and backups carry:
 *
 * ```
 * allkeys    the data comes from 9acbb08 or an earlier release, which had Redis's rule
 * patterns   release 53a3ffc2 has run with it, under the strict rule
 * new        the strict rule, unless the node joins a cluster that has Redis's (wiring/access.ts)
 * ```
 *
 * Those releases do not write the value, so it is inferred once from what they have left behind.
 */

import { capabilitiesOf } from '../../schema/capabilities.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { FEATURES_VALUE } from '../../engine/manifest/manifest.ts';
import type { Disk } from '../../env/env.ts';
import { textOf } from '../../util/bytes.ts';
import { CLOCK_CEILING } from '../versions/hlc.ts';

export const ACL_DEFAULT = 'acl-default';

export type AclDefault = 'allkeys' | 'patterns' | 'new';

type Values = Pick<DurableValues, 'getValue'>;

/** What a member gossips about itself, and what a backup says of a node. */
export interface NodeOrigin {
  readonly version: string;
  readonly keepsRedisRule?: boolean | undefined;
}

/** All releases up to 9acbb08 report version 0.1.0. */
export function hasRedisRule({ version, keepsRedisRule }: NodeOrigin): boolean {
  return version === '0.1.0' || keepsRedisRule === true;
}

export function aclDefaultIn(values: Values): AclDefault | undefined {
  const stored = values.getValue(ACL_DEFAULT);
  return stored && (textOf(stored) as AclDefault);
}

/** For a directory without the value. Requires: this process has not yet written a clock ceiling or a history there. */
export function inferAclDefault(values: Values, disk: Pick<Disk, 'exists'>, directory: string): AclDefault {
  if (values.getValue(CLOCK_CEILING) === undefined) return 'new';
  const features = values.getValue(FEATURES_VALUE);
  const earlier = capabilitiesOf('9acbb08');
  const hasLaterFeature =
    features !== undefined &&
    textOf(features)
      .split(' ')
      .some((name) => !earlier.has(name));
  // Release 53a3ffc2 was the first to keep a history, and records each start in it.
  return hasLaterFeature || disk.exists(`${directory}/history`) ? 'patterns' : 'allkeys';
}
