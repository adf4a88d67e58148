/** Lets one archiver at a time read this node, because two would overwrite each other's catalog. */

import { CommandError } from '../../commands/errors.ts';
import { monotonicMs } from '../../env/env.ts';
import type { Server } from '../../dispatch/server-state.ts';

/** The connection of an archiver whose machine has died stays open, so silence frees the seat too. */
const SILENCE_MS = 60_000;

/** What can be restored, as the archiver has last reported it. The times are in ms since 1970, or 0. */
export interface ArchiveWindow {
  readonly fromMs: number;
  readonly toMs: number;
  readonly gaps: number;
  readonly lastGapMs: number;
}

export const NO_WINDOW: ArchiveWindow = { fromMs: 0, toMs: 0, gaps: 0, lastGapMs: 0 };

/** The archiver's last check of its target, and when one last found a new loss. */
export interface ArchiveCheck {
  readonly atMs: number;
  readonly lostFiles: number;
  readonly lastLossMs: number;
}

const NO_CHECK: ArchiveCheck = { atMs: 0, lostFiles: 0, lastLossMs: 0 };

export class ArchiverSeat {
  window = NO_WINDOW;
  check = NO_CHECK;
  private readonly server: Pick<Server, 'env' | 'clients'>;
  private holder: { readonly archiver: string; readonly client: number; heardMs: number } | undefined = undefined;

  constructor(server: Pick<Server, 'env' | 'clients'>) {
    this.server = server;
  }

  get isTaken(): boolean {
    const { holder, server } = this;
    return holder !== undefined && server.clients.has(holder.client) && this.nowMs - holder.heardMs < SILENCE_MS;
  }

  /** `archiver` names the process, which may come back on another connection. */
  take(archiver: string, client: number): void {
    if (this.holder?.archiver !== archiver) this.refuseOthers(client);
    this.holder = { archiver, client, heardMs: this.nowMs };
  }

  use(client: number): void {
    if (this.holder?.client !== client) throw new CommandError('ERR this connection has not sent KV.ARCHIVE START');
    this.holder.heardMs = this.nowMs;
  }

  clear(client: number): void {
    this.refuseOthers(client);
    this.holder = undefined;
    this.window = NO_WINDOW;
    this.check = NO_CHECK;
  }

  private refuseOthers(client: number): void {
    if (this.isTaken && this.holder?.client !== client)
      throw new CommandError('ERR an archiver is already running: end that process first');
  }

  private get nowMs(): number {
    return monotonicMs(this.server.env.clock);
  }
}
