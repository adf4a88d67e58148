/** The encrypted archive and snapshots of a soak, and the checks of what they restore. */

import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { CUT_MS } from '../../src/keyspace/rows/cut-mark.ts';
import { must } from '../../src/util/assert.ts';
import { momentNow } from '../support/archiver-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { PASSWORD } from './client.ts';
import { BALANCES, type Payments } from './payments.ts';
import { ELSEWHERE, type Site } from './site.ts';
import { RespSimple } from '../support/resp-decoder.ts';

const KEPT_MS = 300_000;

export class Backups {
  private readonly site: Site;
  private readonly payments: Payments;
  private readonly target: string;
  private keys = 0;
  private keyFile: string;
  private archiver: ChildProcess | undefined;
  /** The archive must have every moment from this time on, until it is pruned. */
  private unbrokenSinceMs = 0;

  constructor(site: Site, payments: Payments) {
    this.site = site;
    this.payments = payments;
    this.target = join(site.directory, 'backups');
    this.keyFile = this.newKey();
  }

  async start(): Promise<void> {
    this.startArchiver();
    await this.markUnbroken();
  }

  async snapshot(): Promise<void> {
    const fromMs = Date.now();
    await this.site.tool(['backup', ...this.site.server, '--keep', '2', ...this.place]);
    await this.audit([], fromMs, Date.now());
  }

  async verify(): Promise<void> {
    await this.site.tool(['backup', 'verify', ...this.place], []);
  }

  /** `share` chooses the moment, from 0 for the oldest to 1 for the present. */
  async restoreMoment(share: number): Promise<void> {
    const fromMs = Math.max(this.unbrokenSinceMs, Date.now() - KEPT_MS / 2);
    const atMs = CUT_MS * Math.ceil((fromMs + share * (Date.now() - fromMs)) / CUT_MS);
    await this.archived(atMs);
    await this.audit(['--at', new Date(atMs).toISOString()], atMs, atMs);
  }

  async rotateKey(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const next = this.newKey();
    await this.site.tool(['backup', 'rotate-key', '--new-encryption-key-file', next, ...this.place], []);
    this.keyFile = next;
    const archiver = must(this.archiver, 'the archiver runs');
    this.archiver = undefined;
    archiver.kill(signal);
    await once(archiver, 'close');
    this.startArchiver();
    await this.archived(Date.now());
  }

  /** Loses all data, and restores the moment before. Requires: the application is stopped, and all members are up. */
  async undoFlush(): Promise<void> {
    const { site } = this;
    const moment = await momentNow();
    await site.ask(site.veteran, 'SET', 'too-late', 1);
    await site.ask(site.veteran, 'FLUSHALL');
    await this.archived(Date.now());
    await site.tool(['restore', ...this.place, '--at', moment, '--exact', ...site.server], []);
    assert.equal(await site.ask(site.veteran, 'GET', 'too-late'), null);
    await until('the index is built', async () =>
      /percent_indexed\W+1"/.test(JSON.stringify(await site.ask(site.veteran, 'FT.INFO', 'docs'))),
    );
    await this.markUnbroken();
  }

  private get place(): string[] {
    return ['--encryption-key-file', this.keyFile, this.target];
  }

  private newKey(): string {
    return this.site.file(`backup-key-${this.keys++}`, randomBytes(32).toString('hex'));
  }

  private startArchiver(): void {
    const { site } = this;
    const words = ['backup', '--continuous', '--keep', `${KEPT_MS / 1000}s`, ...site.server, ...this.place];
    const child = (this.archiver = site.service('archiver', words));
    child.stdout.on('data', (chunk: Buffer) => site.timeline.append('archiver', chunk.toString().trimEnd()));
    child.once('close', (code) => {
      if (this.archiver === child) site.timeline.violate(new Error(`the archiver has ended with ${code}`));
    });
  }

  /** From now on, only later moments are restored. */
  async markUnbroken(): Promise<void> {
    await this.archived(Date.now());
    this.unbrokenSinceMs = Date.now();
  }

  archived(atMs: number): Promise<void> {
    const { site } = this;
    return until(
      'the archive has caught up',
      async () => 1000 * (await site.info(site.veteran, 'archive_last_time')) > atMs,
    );
  }

  /**
   * Waits until the archive has all that every machine has written so far. A machine whose disk was full may have dropped
   * its WAL. It is then missing from the archive until its next base, so the loss of another one would leave a gap.
   */
  async archivedEverywhere(): Promise<void> {
    const { site } = this;
    const sinceMs = performance.now();
    for (const host of site.hosts.slice()) {
      await until(`the archive has caught up with ${host.name}`, async () => {
        const elapsedMs = performance.now() - sinceMs;
        return 1000 * (await site.info(host, 'archive_node_lag_seconds')) < elapsedMs;
      });
    }
  }

  /** Restores into a standalone server, which must show a moment between the two times. */
  private async audit(words: readonly string[], fromMs: number, untilMs: number): Promise<void> {
    const { site } = this;
    const directory = join(site.directory, 'restored');
    await site.tool(['restore', ...this.place, ...words, '--dir', directory], []);
    const server = await startKvorum({ main: site.main, directory, ownsDirectory: true, launcher: ELSEWHERE });
    const client = await RawClient.connect(server);
    assert.deepEqual(await client.call('AUTH', 'app', PASSWORD), new RespSimple('OK'));
    this.payments.audit(await client.call(...BALANCES), fromMs, untilMs);
    await client.close();
    await server.stop();
    site.timeline.count('checks: restored moments');
  }
}
