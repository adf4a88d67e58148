/** Publishes Sentinel's events at this node when its answers to Sentinel clients change. */

import { machinesOf, type Place } from '../../admin/sentinel-places.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { utf8 } from '../../util/bytes.ts';

export class Announcer {
  private readonly server: Server;
  /** The master that this node last named, for plain and for TLS clients. It is kept while the node names none. */
  private readonly masters = new Map<boolean, Place>();
  private down: ReadonlySet<string> = new Set();
  private seen = '';

  constructor(server: Server) {
    this.server = server;
  }

  /** `master` is the machine that the node names now. */
  update(master: string): void {
    const { cluster } = this.server;
    if (cluster?.topology === undefined || !cluster.hasMajority) return;
    const { epoch, members } = cluster.topology;
    const state = members.map(({ id }) => Number(cluster.isShown(id)) + 2 * Number(cluster.isDescribed(id)));
    const seen = `${master} ${epoch} ${state.join('')}`;
    if (seen === this.seen) return;
    this.seen = seen;
    const before = this.down;
    for (const isTls of [false, true]) {
      const places = machinesOf(cluster, isTls);
      this.down = new Set(places.filter(({ isUp }) => !isUp).map(({ id }) => id));
      const old = this.masters.get(isTls);
      const next = places.find(({ id }) => id === master);
      if (next !== undefined) this.masters.set(isTls, next);
      if (old === undefined) continue;
      for (const place of places) if (place.isUp === before.has(place.id)) this.announceHealth(place, old, isTls);
      if (next === undefined || next.id === old.id) continue;
      this.announceSwitch(old, next, isTls);
      // Clients take the old master for a working replica unless they are told otherwise.
      if (this.down.has(old.id)) this.announceHealth({ ...old, isUp: false }, next, isTls);
    }
  }

  private announceHealth(place: Place, master: Place, isTls: boolean): void {
    this.publish(place.isUp ? '-sdown' : '+sdown', isTls, (name) =>
      place.id === master.id
        ? `master ${name} ${wordsOf(master)}`
        : `slave ${formatHostPort(place)} ${wordsOf(place)} @ ${name} ${wordsOf(master)}`,
    );
  }

  private announceSwitch(old: Place, next: Place, isTls: boolean): void {
    this.publish('+switch-master', isTls, (name) => `${name} ${wordsOf(old)} ${wordsOf(next)}`);
    if (isTls || next.id !== this.server.nodeId) return;
    this.server.env.log.info('this node is now the master for Sentinel clients', {
      event: 'member',
      previous: formatHostPort(old),
    });
  }

  private publish(channel: string, isTls: boolean, textFor: (name: string) => string): void {
    const { config, pubsub } = this.server;
    for (const name of config.get('sentinel-master-name'))
      pubsub.deliverSentinelEvent(utf8(channel), utf8(textFor(name)), isTls);
  }
}

function wordsOf({ host, port }: Place): string {
  return `${host} ${port}`;
}
