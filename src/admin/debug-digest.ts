/** DEBUG DIGEST and DIGEST-VALUE: hashes by which tests compare content. They are not the hashes that Redis makes. */

import { createHash } from 'node:crypto';

import { scanStep } from '../keyspace/rows/row-scan.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import type { ServerContext } from './server-command.ts';
import { dumpValue } from '../rdb/payload.ts';
import { valueOfRow } from '../commands/keys/rdb-row.ts';
import { type Reply, SimpleString } from '../commands/reply.ts';

const DIGEST_BYTES = 20;

/** Throws `Miss`. */
function digestOf(view: View, row: Row, about = ''): Uint8Array {
  return createHash('sha1')
    .update(about, 'latin1')
    .update(dumpValue(valueOfRow(view, row)))
    .digest();
}

function shown(digest: Uint8Array): SimpleString {
  return new SimpleString(Buffer.from(digest).toString('hex'));
}

/** The digest of a missing key is zero. */
export function digestValues(view: View, args: Args): Reply {
  const digests: Reply[] = [];
  for (let i = 2; i < args.count; i++) {
    const row = view.row(args.at(i));
    digests.push(shown(row.live ? digestOf(view, row) : new Uint8Array(DIGEST_BYTES)));
  }
  return digests;
}

/** The hashes of all rows of this node, put together in any order. */
export async function digestAll(_view: View, _args: Args, { server }: ServerContext): Promise<Reply> {
  const sum = new Uint8Array(DIGEST_BYTES);
  for (let database = 0; database < server.settings.databases; database++) {
    const view = server.keyspace.newView();
    view.begin(database, server.env.clock.wallMs());
    const rows = view.scan();
    try {
      for (let step = rows.next(); step !== scanStep.ABSENT; step = rows.next()) {
        if (step === scanStep.MISS) await rows.load();
        else if (step === scanStep.FOUND) {
          const digest = await digestRow(view, rows.key, database);
          digest.forEach((byte, i) => (sum[i] = (sum[i] as number) ^ byte));
        }
      }
    } finally {
      rows.close();
    }
  }
  return shown(sum);
}

async function digestRow(view: View, key: Uint8Array, database: number): Promise<Uint8Array> {
  for (;;) {
    view.begin(database, view.nowMs);
    try {
      const row = view.row(key);
      const about = `${database} ${row.expiresAtMs} ${Buffer.from(key).toString('latin1')}`;
      return row.live ? digestOf(view, row, about) : new Uint8Array(DIGEST_BYTES);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
}
