/** Builds this node's greetings, and takes in those of other centres, whichever side has opened the connection. */

import { formatHostPort, parseHostPort } from '../config/cluster-options.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import type { Server } from '../dispatch/server-state.ts';
import { equalBytes } from '../util/bytes.ts';
import { type Beat, type CentreRecord, encodeRecord, NO_BEAT, peerOf } from './centre-record.ts';
import type { Channel } from './channel.ts';
import { hasLost, laterBeat } from './history.ts';
import { encodeGreetCall, type Greeting, readGreeting, Refusal } from './messages.ts';
import type { RecordChange, RecordStore } from './record-store.ts';
import { linkedPolicies, meet, objection } from './roster.ts';
import type { Site } from './site.ts';

export class Greetings {
  /** The latest record that each peer has sent to this node. */
  readonly heard = new Map<CentreId, CentreRecord>();
  private readonly seen = new Map<CentreId, Beat>();
  private readonly server: Server;
  private readonly site: Site;
  private readonly records: RecordStore;

  constructor(server: Server, site: Site, records: RecordStore) {
    this.server = server;
    this.site = site;
    this.records = records;
  }

  get policies(): string {
    return linkedPolicies(this.server.keyspace.linkedKeys.policies);
  }

  /** `local` is this node's end of the connection. */
  own(record: CentreRecord, local: string): Greeting {
    const { config, keyspace, following } = this.server;
    const nodes = this.site.nodes();
    const addresses = nodes.flatMap(({ host, plainPort, tlsPort }) => {
      const port = config.get('link-tls') ? tlsPort : plainPort;
      return port === 0 ? [] : [formatHostPort({ host: host || (parseHostPort(local)?.host ?? ''), port })];
    });
    return {
      record: this.withSeenBeats(record),
      policies: this.policies,
      hasSwapped: keyspace.copyDatabases().some((physical, logical) => physical !== logical),
      isFollowing: following.isOn,
      nodes: nodes.map(({ identity }) => identity),
      addresses,
      local,
    };
  }

  /** Greets over a channel. `isDirect` says that no proxy is in between. Rejects like `Channel.call`. */
  async exchange(channel: Channel, expected: CentreId, offered = ''): Promise<{ other: Greeting; isDirect: boolean }> {
    const { local, peer: dialled } = channel.ends;
    const greeting = this.own(await this.records.load(), local);
    const other = readGreeting(await channel.call(encodeGreetCall({ expected, dialled, offered, greeting })));
    return { other, isDirect: other.local === dialled };
  }

  /**
   * Adopts what another centre has told, and then applies `also` in the same change of the record. Rejects with a
   * `Refusal` if the two centres must not exchange rows, and otherwise like `RecordStore.change`.
   */
  async accept(other: Greeting, also: RecordChange): Promise<void> {
    const { records } = this;
    await this.checkOwnHistory(other.record);
    const change: RecordChange = (record) => {
      const reason = objection(this.own(record, ''), other);
      if (reason !== undefined) throw new Refusal(reason);
      return also(meet(record, other.record));
    };
    const known = await records.load();
    if (!equalBytes(encodeRecord(change(known)), encodeRecord(known))) await records.change(change);
    const { id, durableBeat, serial } = other.record;
    if (serial >= (this.heard.get(id)?.serial ?? 0)) this.heard.set(id, other.record);
    // A restored centre must not replace the beat by which it will find out that it is one.
    if (!hasLost(other.record, this.seenOf(known, id))) this.see(id, durableBeat);
  }

  /** Notes a beat of a peer that has checked its history against this centre's memory. */
  see(peer: CentreId, beat: Beat): void {
    this.seen.set(peer, laterBeat(this.seen.get(peer) ?? NO_BEAT, beat));
  }

  /** Adds to a record the beats that only this node has seen so far. */
  withSeenBeats(record: CentreRecord): CentreRecord {
    return { ...record, peers: record.peers.map((peer) => ({ ...peer, seen: this.seenOf(record, peer.id) })) };
  }

  private seenOf(record: CentreRecord, peer: CentreId): Beat {
    return laterBeat(peerOf(record, peer)?.seen ?? NO_BEAT, this.seen.get(peer) ?? NO_BEAT);
  }

  /** Marks this centre as restored if `witness` remembers a beat that is missing here. */
  private async checkOwnHistory(witness: CentreRecord): Promise<void> {
    const known = await this.records.load();
    const told = peerOf(witness, known.id)?.seen ?? NO_BEAT;
    if (known.isRestored || known.forgotten.includes(witness.id) || !hasLost(known, told)) return;
    // This node's copy may merely be outdated, so the change looks again.
    await this.records.change((record) => (hasLost(record, told) ? { ...record, isRestored: true } : record));
  }
}
