/** `kvorum backup --continuous` and `kvorum backup --stop`. */

import { messageOf } from '../../env/env.ts';
import { addressIn } from '../address.ts';
import { firstToAnswer } from '../backup/cluster-backup.ts';
import { NodeConnection } from '../backup/node-connection.ts';
import { type ClusterToolParts, type ClusterWords, inPlace } from '../backup/run-cluster-backup.ts';
import { counted } from '../tool.ts';
import { ArchiveFiles } from './archive-files.ts';
import { type ArchiverParts, ArchiveWriter } from './archive-writer.ts';
import { Archiver } from './archiver.ts';

export interface ArchiveWords extends ClusterWords {
  readonly target: string;
  /** How far back the archive must reach. Without it nothing is removed. */
  readonly keepMs: number | undefined;
  readonly rate: number;
}

export async function runArchiver(words: ArchiveWords, parts: ClusterToolParts & ArchiverParts): Promise<void> {
  const addresses = await addressesOf(words, parts);
  await inPlace(words.target, parts, 'archive', async (place) => {
    const writer = await ArchiveWriter.open(parts, new ArchiveFiles(place, parts.disk));
    await new Archiver({ ...words, parts, writer }).run(addresses);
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
