/** Decides whether a request comes from the console's own page, and whether its body is well formed. */

import type { HttpRequest } from '../env/env.ts';
import { type Batch, type Credentials, MAX_COMMANDS, type TypedCommand, type Words } from './api.ts';
import { badRequest, httpStatus, Refusal } from './refusal.ts';

const HOST = /^(?<name>\[[\da-f:.]+\]|[\w.-]+)(?::\d{1,5})?$/;
const IP_ADDRESS = /^(?:\[.*\]|\d+\.\d+\.\d+\.\d+)$/;
const LATIN1 = /^[^\u0100-\uffff]*$/;

/**
 * Refuses a host name that the operator has not listed. Otherwise another site could point a name of its own at this
 * node, and the browser would treat the console as a part of that site (DNS rebinding). That cannot be done with an IP
 * address.
 */
export function checkHost({ headers }: HttpRequest, names: readonly string[]): void {
  const name = HOST.exec(headers['host']?.toLowerCase() ?? '')?.groups?.['name'] ?? '';
  if (IP_ADDRESS.test(name) || name === 'localhost' || names.includes(name)) return;
  throw new Refusal(httpStatus.FORBIDDEN, 'DENIED unknown host name: use an IP address, or add it to console-hosts');
}

/** Refuses a request that another page has sent. The scheme may differ, since a proxy may have ended TLS. */
export function checkOrigin({ headers }: HttpRequest): void {
  const isOwn = headers['origin']?.replace(/^https?:\/\//, '') === headers['host'];
  if (!isOwn || (headers['sec-fetch-site'] ?? 'same-origin') !== 'same-origin') {
    throw new Refusal(httpStatus.FORBIDDEN, "DENIED the request's Origin is not the console");
  }
  // A form cannot send this type, and a script of another site needs a permission that the console never gives.
  if (headers['content-type'] !== 'application/json') throw badRequest('the content type must be application/json');
}

export function credentialsIn(body: string): Credentials {
  const { user, password } = objectIn(body);
  if (!isBytes(user) || !isBytes(password)) throw badRequest('user and password must be strings of bytes');
  return { user, password };
}

export function batchIn(body: string): Batch {
  const batch = objectIn(body);
  const { commands, guard } = batch;
  if (!Array.isArray(commands) || !commands.every(isWords)) throw badRequest('commands must be lists of strings');
  if (commands.length > MAX_COMMANDS) throw badRequest(`a request can have at most ${MAX_COMMANDS} commands`);
  for (const name of ['member', 'database', 'offset']) {
    const value = batch[name] === undefined ? 0 : batch[name];
    if (!Number.isSafeInteger(value) || Number(value) < 0) throw badRequest(`${name} must be a whole number`);
  }
  const isGuard = isObject(guard) && isBytes(guard['key']) && isWords(guard['command']) && 'reply' in guard;
  if (guard !== undefined && !isGuard) throw badRequest('guard must have a key, a command and a reply');
  return batch as unknown as Batch;
}

export function typedCommandIn(body: string): TypedCommand {
  const { command, database = 0 } = objectIn(body);
  if (!isWords(command)) throw badRequest('command must be a list of strings');
  if (!Number.isSafeInteger(database) || Number(database) < 0) throw badRequest('database must be a whole number');
  return { command, database: Number(database) };
}

function objectIn(body: string): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(body);
  } catch {
    throw badRequest('the body is not JSON');
  }
  if (!isObject(value)) throw badRequest('the body is not a JSON object');
  return value;
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isBytes(value: unknown): value is string {
  return typeof value === 'string' && LATIN1.test(value);
}

function isWords(value: unknown): value is Words {
  return Array.isArray(value) && value.length > 0 && value.every(isBytes);
}
