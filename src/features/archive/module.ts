/** A node's part of point-in-time recovery (docs/design/archive.md). */

import { defineModule } from '../../kernel/module.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { backupsModule } from '../backups/module.ts';
import { ArchiverSeat } from './archiver-seat.ts';
import { archiveCommands } from './commands.ts';
import { NodeLag } from './node-lag.ts';
import { CUT, Recorder } from './recorder.ts';

export const archiveModule = defineModule({
  name: 'archive',
  needs: { backups: backupsModule },
  methods: [CUT],
  create(kernel, { backups: { backups } }) {
    const { env, config, server, peers } = kernel;
    const { retention } = kernel.engine;
    const recorder = new Recorder(kernel, backups);
    const seat = new ArchiverSeat(server);
    const limit = (bytes: number): void => {
      retention.maxBytes = bytes || Infinity;
    };
    limit(config.get('archive-max-size'));
    config.onChange('archive-max-size', limit);
    peers.hear(CUT, (heard, from) => recorder.hear(heard, from));
    const lagSeconds = (): number =>
      recorder.isOn ? Math.max(0, env.clock.wallMs() - (seat.window.toMs || recorder.registration.sinceMs)) / 1000 : 0;
    const lag = new NodeLag(env.clock, retention);
    const nodeLagMs = (): number =>
      recorder.isOn ? (lag.ms ?? env.clock.wallMs() - recorder.registration.sinceMs) : 0;
    return {
      kernel,
      backups,
      recorder,
      seat,
      lag,
      nodeLagMs,
      // The WAL must have a mark before any module writes a row.
      prepare: () => (recorder.isOn ? recorder.resume() : undefined),
      ready: () => recorder.ready(),
      info: () => [
        ['archive_enabled', Number(recorder.isOn)],
        ['archive_connected', Number(seat.isTaken)],
        ['archive_first_time', Math.ceil(seat.window.fromMs / 1000)],
        ['archive_last_time', Math.floor(seat.window.toMs / 1000)],
        ['archive_lag_seconds', lagSeconds().toFixed(1)],
        ['archive_gaps', seat.window.gaps],
        ['archive_last_gap_time', Math.ceil(seat.window.lastGapMs / 1000)],
        ['archive_retained_bytes', retention.savedBytes],
        ['archive_node_lag_seconds', (Math.ceil(nodeLagMs() / 100) / 10).toFixed(1)],
        ['archive_last_check_time', Math.floor(seat.check.atMs / 1000)],
        ['archive_lost_files', seat.check.lostFiles],
        ['archive_last_loss_time', Math.floor(seat.check.lastLossMs / 1000)],
      ],
      metrics() {
        const { fromMs, toMs, gaps } = seat.window;
        return [
          single('kvorum_archive_window_seconds', 'gauge', (toMs - fromMs) / 1000, 'The time that the archive spans.'),
          single(
            'kvorum_archive_lag_seconds',
            'gauge',
            lagSeconds(),
            'The age of the last moment that it can restore.',
          ),
          single('kvorum_archive_gaps', 'gauge', gaps, 'The periods in its window that it cannot restore.'),
          single('kvorum_archive_lost_files', 'gauge', seat.check.lostFiles, 'The files that its target has lost.'),
          single(
            'kvorum_archive_last_check_timestamp_seconds',
            'gauge',
            seat.check.atMs / 1000,
            'When the archiver last checked its files.',
          ),
          single('kvorum_archive_retained_bytes', 'gauge', retention.savedBytes, 'WAL files that await the archiver.'),
        ];
      },
    };
  },
  commands: (parts) => archiveCommands(parts),
});
