/** The page's calls to its node. */

import type {
  Batch,
  Credentials,
  Failure,
  Login,
  Status,
  TypedCommand,
  User,
  Value,
  Words,
} from '../../src/console/api.ts';
import { textOf } from './bytes.ts';
import { checked } from './replies.ts';

/** Unlike a cookie, this storage is not shared with other ports of the host, and the browser never sends it by itself. */
const TOKEN = 'token';

/** The window gets this event when the node asks for a login. */
export const LOGIN_NEEDED = 'login-needed';

const UNAUTHORIZED = 401;

async function post<T>(name: string, body: object = {}): Promise<T> {
  const token = sessionStorage.getItem(TOKEN);
  const response = await fetch(`api/${name}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...(token === null ? {} : { authorization: `Bearer ${token}` }) },
    body: JSON.stringify(body),
  }).catch((cause: unknown) => {
    throw new Error('The node that serves this console does not answer.', { cause });
  });
  const answer: unknown = await response.json();
  if (response.ok) return answer as T;
  if (response.status === UNAUTHORIZED && name !== 'login') {
    sessionStorage.removeItem(TOKEN);
    dispatchEvent(new Event(LOGIN_NEEDED));
  }
  throw new Error(textOf((answer as Failure).error));
}

export async function logIn(credentials: Credentials): Promise<void> {
  sessionStorage.setItem(TOKEN, (await post<Login>('login', credentials)).token);
}

export async function logOut(): Promise<void> {
  const ended = post('logout');
  sessionStorage.removeItem(TOKEN);
  await ended;
}

export function hasLogin(): boolean {
  return sessionStorage.getItem(TOKEN) !== null;
}

export const fetchUser = (): Promise<User> => post('user');
export const fetchStatus = (): Promise<Status> => post('status');

export type RunOptions = Omit<Batch, 'commands'>;

/** Returns a reply for each command. Errors are among the replies. */
export function run(commands: readonly Words[], options: RunOptions = {}): Promise<Value[]> {
  return commands.length === 0 ? Promise.resolve([]) : post('run', { ...options, commands });
}

/** Runs a command of the command line. The reply may be an error. */
export async function runTyped(typed: TypedCommand): Promise<Value> {
  const [reply = null] = await post<Value[]>('command', typed);
  return reply;
}

/** Rejects if the reply is an error. */
export async function call(command: Words, options: RunOptions = {}): Promise<Value> {
  const [reply] = await run([command], options);
  return checked(reply);
}
