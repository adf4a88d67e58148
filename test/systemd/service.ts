/** The service `kvorum` in the guest, as its administrator and its applications see it. */

import { type DebianGuest, GUEST_HOST } from '../guest/debian-guest.ts';
import { CheckedLoad } from '../support/checked-load.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';

export const PASSWORD = 'open-sesame';

const CLIENTS = 2;

export class Service {
  readonly guest: DebianGuest;
  load = new CheckedLoad([]);

  constructor(guest: DebianGuest) {
    this.guest = guest;
  }

  /** Runs commands of the manual. If they open an editor, it appends these directives. */
  follow(commands: string, directives: readonly string[] = []): Promise<string> {
    return this.guest.shell(`
      printf '%s\\n' ${directives.map((line) => `'${line}'`).join(' ')} >directives
      export KVORUM_AUTH=${PASSWORD} SUDO_EDITOR="sed -i -e \\$rdirectives"
      ${commands}`);
  }

  /** Returns a property of the unit. */
  show(property: string): Promise<string> {
    return this.guest.shell(`systemctl show kvorum --value --property ${property}`);
  }

  startLoad(): Promise<void> {
    this.load = new CheckedLoad(Array.from({ length: CLIENTS }, () => () => this.connect()));
    return this.load.progress();
  }

  async connect(): Promise<RawClient> {
    const client = await RawClient.connect({ host: GUEST_HOST, port: 6379 });
    const reply = await client.call('AUTH', PASSWORD);
    if (!(reply instanceof RespError)) return client;
    await client.close();
    this.load.errors.push(reply.message);
    throw new Error(reply.message);
  }

  /** Rejects if the reply is an error. */
  async ask(...words: readonly string[]): Promise<RespValue> {
    const client = await this.connect();
    const reply = await client.call(...words).finally(() => client.close());
    if (reply instanceof RespError) throw new Error(reply.message);
    return reply;
  }

  async info(field: string): Promise<string | undefined> {
    return new RegExp(`^${field}:(.*)\r$`, 'm').exec(String(await this.ask('INFO', 'everything')))?.[1];
  }
}
