/**
 * Who is at `sentinel-port`, and what a *guest* may do there: a client that has not logged in, under
 * `sentinel-port-auth no`. It learns the addresses and the health of the nodes, and nothing about keys or other clients.
 */

import type { Config } from '../config/config.ts';
import type { Client } from './client.ts';

/** Libraries need a handful, and a guest must not fill the memory. */
export const MAX_GUEST_SUBSCRIPTIONS = 32;

const FOR_GUESTS = /^(?:sentinel\|.*|ping|role|info|p?(?:un)?subscribe|client\|(?:id|getname|setname|setinfo))$/;

export function isAtSentinelPort(config: Config, client: Client | undefined): client is Client {
  const port = config.get('sentinel-port');
  return port !== 0 && client?.connection.local.endsWith(`:${port}`) === true;
}

export function isGuest(config: Config, client: Client): boolean {
  return !client.authenticated && !config.get('sentinel-port-auth') && isAtSentinelPort(config, client);
}

/** `name` is a command's full name, such as `client|id`. */
export function isForGuests(name: string): boolean {
  return FOR_GUESTS.test(name);
}
