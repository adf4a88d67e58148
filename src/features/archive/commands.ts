/** KV.ARCHIVE: what `kvorum backup --continuous` asks of each node. */

import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { OK, type Reply } from '../../commands/reply.ts';
import { syncStore } from '../../engine/store.ts';
import { DiskError } from '../../env/env.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import type { Backups } from '../backups/backups.ts';
import { NOT_NUMBER, paceSending, subcommand } from '../backups/commands.ts';
import type { ServerCommand } from '../../admin/server-command.ts';
import { container, integerOf } from '../../admin/server-row.ts';
import type { ArchiverSeat } from './archiver-seat.ts';
import type { NodeLag } from './node-lag.ts';
import type { Recorder } from './recorder.ts';

const CHUNK_BYTES = 1 << 20;

export interface ArchiveParts {
  readonly kernel: Kernel;
  readonly backups: Backups;
  readonly recorder: Recorder;
  readonly seat: ArchiverSeat;
  readonly lag: NodeLag;
}

type Handler = (parts: ArchiveParts, args: Args, client: number) => Reply | Promise<Reply>;

function numberAt(args: Args, i: number): number {
  return integerOf(args, i, NOT_NUMBER, 0, Number.MAX_SAFE_INTEGER);
}

function identify({ kernel: { server, cluster } }: ArchiveParts): Reply {
  const clusterId = cluster === undefined ? '' : cluster.keeper.clusterId;
  if (clusterId === undefined) throw new CommandError('ERR this node has not joined its cluster');
  return [server.nodeId, clusterId];
}

async function start({ recorder, seat }: ArchiveParts, args: Args, client: number): Promise<Reply> {
  const archive = numberAt(args, 2);
  if (recorder.hasOlderMember) throw new CommandError('ERR a member runs a release without archives: upgrade it');
  if (recorder.isOn && recorder.registration.archive !== archive)
    throw new CommandError('ERR this node is archived to another target: end that with kvorum backup --stop');
  seat.take(args.text(3), client);
  if (!recorder.isOn) await recorder.register(archive);
  return Number(recorder.registration.wasEmpty);
}

function origin({ kernel }: ArchiveParts): Reply {
  const { wal, sequence } = kernel.engine.retention.origin;
  return [wal, sequence];
}

function base({ kernel, backups, recorder, seat }: ArchiveParts, _args: Args, client: number): Reply {
  const { engine } = kernel;
  seat.use(client);
  if (engine.refusal !== undefined) throw new CommandError(`TRYAGAIN ${engine.refusal.message}`);
  // This freezes the memtable, so the snapshot has exactly the records before the newest WAL.
  const name = backups.take(undefined, []);
  const { position, sequence } = engine.retention.newest;
  engine.retention.hold(position);
  return [name, recorder.markBase(), sequence, position.wal, position.offset, position.checksumAt, position.checksum];
}

async function read({ kernel, backups, recorder, seat }: ArchiveParts, args: Args, client: number): Promise<Reply> {
  const { server, engine, env } = kernel;
  const [wal, offset] = [numberAt(args, 2), numberAt(args, 3)];
  const position = { wal, offset, checksumAt: numberAt(args, 4), checksum: numberAt(args, 5) };
  const skip = numberAt(args, 6);
  seat.use(client);
  recorder.tryToMark();
  await syncStore(engine);
  try {
    const chunk = await engine.retention.read(position, skip, CHUNK_BYTES);
    if (chunk === undefined) return null;
    const reply = [chunk.wal, Number(chunk.hasMore), env.clock.wallMs(), backups.clockCeiling, chunk.bytes];
    await paceSending(server, 'archive', chunk.bytes.length);
    return reply;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    if (error.code === 'EMFILE') throw new CommandError(`TRYAGAIN ${error.message}`);
    env.log.error('failed to read a retained WAL file', { event: 'backup', cause: String(error) });
    return null;
  }
}

function done({ kernel, seat, lag }: ArchiveParts, args: Args, client: number): Reply {
  const position = { wal: numberAt(args, 2), checksumAt: numberAt(args, 3) };
  const [fromMs, toMs] = [numberAt(args, 4), numberAt(args, 5)];
  const window = { fromMs, toMs, gaps: numberAt(args, 6), lastGapMs: numberAt(args, 7) };
  seat.use(client);
  if (window.gaps > seat.window.gaps)
    kernel.env.log.warn('the archive has a gap: see kvorum backup list', { event: 'backup', gaps: window.gaps });
  seat.window = window;
  kernel.engine.retention.release(position);
  lag.noteArchived(position);
  return OK;
}

function checked({ kernel, seat }: ArchiveParts, args: Args, client: number): Reply {
  const check = { atMs: numberAt(args, 2), lostFiles: numberAt(args, 3), lastLossMs: numberAt(args, 4) };
  seat.use(client);
  if (check.lostFiles > 0 && check.lastLossMs > seat.check.lastLossMs)
    kernel.env.log.warn('the archive has lost files: see kvorum backup list', {
      event: 'backup',
      files: check.lostFiles,
    });
  seat.check = check;
  return OK;
}

async function stop({ recorder, seat }: ArchiveParts, _args: Args, client: number): Promise<Reply> {
  seat.clear(client);
  await recorder.unregister();
  return OK;
}

export function archiveCommands(parts: () => ArchiveParts): ServerCommand[] {
  const row = (words: string, summary: string, run: Handler): ServerCommand =>
    subcommand(words, 1 + words.split(' ').length, summary, (_view, args, { client }) => run(parts(), args, client.id));
  return [
    container({
      name: 'kv.archive',
      group: 'server',
      since: '7.0.0',
      summary: "Serves this node's WAL to an archiver. Used by kvorum backup --continuous.",
      categories: ['admin', 'dangerous'],
      subcommands: [
        row('identify', 'Returns the ids of the node and its cluster.', identify),
        row('start archive:i archiver', 'Makes the node retain its WAL for an archive.', start),
        row('origin', 'Returns the WAL before which the node had no data.', origin),
        row('base', 'Pins the SSTables, and returns the position in the WAL that follows them.', base),
        row('read wal:i offset:i checksum-at:i checksum:i skip:i', 'Reads a part of the WAL.', read),
        row('done wal:i checksum-at:i from:i to:i gaps:i last-gap:i', 'Releases the WAL that is archived.', done),
        row('checked time:i lost-files:i last-loss:i', "Reports the last check of the archive's files.", checked),
        row('stop', 'Makes the node stop retaining its WAL.', stop),
      ],
      help: [
        'IDENTIFY | START <archive> <archiver> | ORIGIN | BASE | READ <wal> <offset> <checksum-at> <checksum> <skip> |',
        'DONE <wal> <checksum-at> <from> <to> <gaps> <last-gap> | CHECKED <time> <lost-files> <last-loss> | STOP',
        '    Used by kvorum backup --continuous.',
      ],
    }),
  ];
}
