/** `kvorum backup --continuous` and `kvorum backup --stop`. */

import { messageOf } from '../../env/env.ts';
import { addressIn } from '../address.ts';
import { firstToAnswer } from '../backup/cluster-backup.ts';
import { NodeConnection } from '../backup/node-connection.ts';
import { inPlace } from '../backup/open-place.ts';
import type { ClusterToolParts, ClusterWords } from '../backup/run-cluster-backup.ts';
import { counted } from '../tool.ts';
import { ArchiveFiles } from './archive-files.ts';
import { ArchiveWriter } from './archive-writer.ts';
import type { ArchiverParts } from './archiver-parts.ts';
import { Archiver } from './archiver.ts';
import { Checker } from './checker.ts';
import { CatalogChanged, StoredCatalog } from './stored-catalog.ts';

/** The last commit of the previous archiver may arrive after this one has read the catalog. */
const MAX_OPENS = 3;

export interface ArchiveWords extends ClusterWords {
  readonly target: string;
  /** How far back the archive must reach. Without it nothing is removed. */
  readonly keepMs: number | undefined;
  readonly rate: number;
}

export async function runArchiver(words: ArchiveWords, parts: ClusterToolParts & ArchiverParts): Promise<void> {
  const addresses = await addressesOf(words, parts);
  const name = Buffer.from(parts.env.random.bytes(4)).toString('hex');
  await inPlace(words.target, parts, 'archive', async ({ place, readers, confirmKeyring }) => {
    const files = new ArchiveFiles(place, parts.disk);
    for (let opens = 1; ; opens++) {
      try {
        const writer = new ArchiveWriter(parts, files, await StoredCatalog.open(files, parts.env.random), readers);
        const checker = new Checker(parts, writer, confirmKeyring);
        await new Archiver({ ...words, parts, writer, checker, name }).run(addresses);
        return;
      } catch (error) {
        if (!(error instanceof CatalogChanged && error.mayReopen) || opens === MAX_OPENS) throw error;
      }
    }
  });
  parts.print('the nodes retain their WAL until the archiver is back, or until kvorum backup --stop');
}

export async function stopArchiving(words: ClusterWords, parts: ClusterToolParts): Promise<void> {
  const addresses = await addressesOf(words, parts);
  const outcomes = await Promise.allSettled(
    addresses.map((address) => {
      const connection = new NodeConnection(parts.env, addressIn(address), words.login);
      return connection.call('KV.ARCHIVE', 'STOP').finally(() => connection.close());
    }),
  );
  const failures = outcomes.flatMap((each) => (each.status === 'rejected' ? messageOf(each.reason) : []));
  if (failures.length > 0) throw new Error(`these nodes still retain their WAL:\n${failures.join('\n')}`);
  parts.print(`archiving is off on ${counted(addresses.length, 'node')}; the archive can still be restored`);
}

async function addressesOf(words: ClusterWords, { env }: ClusterToolParts): Promise<string[]> {
  const { first, members } = await firstToAnswer({ ...words, parts: env });
  first.close();
  return members.length === 0 ? [first.address] : members.map(({ address }) => address);
}
