/** Answers the HTTP requests of the web console: the files of its page, and the calls of api.ts. */

import { bytesOf, textOf } from '../util/bytes.ts';
import { type HttpRequest, type HttpResponse, messageOf } from '../env/env.ts';
import { NO_AUTH } from '../commands/errors.ts';
import { passwordHash } from '../dispatch/acl/password-hash.ts';
import type { Batch, Failure, Login, Status, User, Value } from './api.ts';
import { type ConsoleSession, type ConsoleNode, withSession } from './console-session.ts';
import { Logins } from './logins.ts';
import { runAtMember } from './other-members.ts';
import { httpStatus, Refusal } from './refusal.ts';
import { batchIn, checkHost, checkOrigin, credentialsIn, typedCommandIn } from './request-checks.ts';
import { collectStatus } from './status.ts';

/** As for one argument at the client port before AUTH. */
const MAX_LOGIN_BYTES = 16 * 1024;
const MAX_BATCH_BYTES = 2 * 2 ** 20;

/** The page may use its own files and nothing else, cannot be framed, and cannot turn text into markup. */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

const HEADERS = {
  'content-security-policy': CONTENT_SECURITY_POLICY,
  'x-content-type-options': 'nosniff',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'same-origin',
  'cache-control': 'no-store',
};

/** The files that scripts/build-web.js makes, with their content types. */
export const PAGE_FILES: ReadonlyMap<string, string> = new Map([
  ['index.html', 'text/html'],
  ['app.js', 'text/javascript'],
  ['app.css', 'text/css'],
  ['icon.svg', 'image/svg+xml'],
  ['licenses.txt', 'text/plain'],
]);

export interface WebConsoleOptions extends ConsoleNode {
  /** The text of each of `PAGE_FILES`. It is empty if the page was not built. */
  readonly files: ReadonlyMap<string, string>;
}

export class WebConsole {
  private readonly options: WebConsoleOptions;
  private readonly logins: Logins;

  constructor(options: WebConsoleOptions) {
    this.options = options;
    this.logins = new Logins(options.server.env);
  }

  /** Never rejects. */
  async respond(request: HttpRequest): Promise<HttpResponse> {
    const { config, env } = this.options.server;
    try {
      checkHost(request, config.get('console-hosts'));
      if (!request.path.startsWith('/api/')) return this.file(request);
      checkMethod(request, ['POST']);
      checkOrigin(request);
      return json(httpStatus.OK, await this.call(request));
    } catch (error) {
      if (error instanceof Refusal) return json(error.status, { error: error.message } satisfies Failure);
      env.log.error('the console failed to answer a request', { path: request.path, reason: messageOf(error) });
      return json(httpStatus.FAILED, { error: "ERR the request has failed; see the node's log" } satisfies Failure);
    }
  }

  private file(request: HttpRequest): HttpResponse {
    checkMethod(request, ['GET', 'HEAD']);
    const name = request.path.slice(1) || 'index.html';
    const type = PAGE_FILES.get(name);
    if (type === undefined) throw notFound();
    const text = this.options.files.get(name);
    if (text === undefined) throw new Refusal(httpStatus.UNAVAILABLE, 'ERR the page is not built: run npm start');
    return response(httpStatus.OK, type, text);
  }

  private async call(request: HttpRequest): Promise<object> {
    switch (request.path) {
      case '/api/login':
        return this.login(request);
      case '/api/logout':
        this.logins.end(tokenOf(request) ?? '');
        return {};
      case '/api/user':
        return this.asUser<User>(request, ({ client }) => Promise.resolve({ user: client.user }));
      case '/api/status':
        return this.asUser(request, (session) => this.status(session));
      case '/api/run':
        return this.asUser(request, async (session) =>
          this.run(session, batchIn(await read(request, MAX_BATCH_BYTES))),
        );
      case '/api/command':
        return this.asUser(request, async (session) =>
          session.runTyped(typedCommandIn(await read(request, MAX_BATCH_BYTES))),
        );
      default:
        throw notFound();
    }
  }

  private async login(request: HttpRequest): Promise<Login> {
    const { user, password } = credentialsIn(await read(request, MAX_LOGIN_BYTES));
    return withSession(this.options, request, async (session) => {
      await session.call(['AUTH', user, password], httpStatus.UNAUTHORIZED);
      return { token: this.logins.begin({ user: session.client.user, passwordHash: passwordHash(bytesOf(password)) }) };
    });
  }

  private asUser<T>(request: HttpRequest, work: (session: ConsoleSession) => Promise<T>): Promise<T> {
    const { users } = this.options.server;
    return withSession(this.options, request, (session) => {
      const token = tokenOf(request);
      if (token !== undefined) {
        const account = this.logins.use(token);
        const user = account && users.find(account.user);
        if (
          account === undefined ||
          user?.isOn !== true ||
          !(user.isOpen || user.passwords.has(account.passwordHash))
        ) {
          this.logins.end(token);
          throw new Refusal(httpStatus.UNAUTHORIZED, 'NOAUTH the login has ended');
        }
        users.become(session.client, user);
      }
      if (!session.client.authenticated) throw new Refusal(httpStatus.UNAUTHORIZED, NO_AUTH);
      return work(session);
    });
  }

  private run(session: ConsoleSession, batch: Batch): Promise<readonly Value[]> {
    const isHere = batch.member === undefined || batch.member === this.options.server.cluster?.self;
    return isHere ? session.run(batch) : runAtMember(this.options.server, session, batch);
  }

  private status(session: ConsoleSession): Promise<Status> {
    const { config, env } = this.options.server;
    const { connection } = session.client;
    return collectStatus({
      address: connection.local.replace(/\d+$/, String(config.get('port') || config.get('tls-port'))),
      nowMs: env.clock.wallMs(),
      run: (batch) => this.run(session, batch),
    });
  }
}

function checkMethod({ method }: HttpRequest, allowed: readonly string[]): void {
  if (!allowed.includes(method)) throw new Refusal(httpStatus.METHOD_NOT_ALLOWED, `ERR use ${allowed.join(' or ')}`);
}

function notFound(): Refusal {
  return new Refusal(httpStatus.NOT_FOUND, 'ERR there is no such page');
}

function tokenOf({ headers }: HttpRequest): string | undefined {
  return headers['authorization']?.replace(/^Bearer /, '');
}

async function read(request: HttpRequest, maxBytes: number): Promise<string> {
  const body = await request.body(maxBytes);
  if (body === undefined) throw new Refusal(httpStatus.TOO_LARGE, `ERR the request is longer than ${maxBytes} bytes`);
  return textOf(body);
}

function json(status: number, value: object): HttpResponse {
  return response(status, 'application/json', JSON.stringify(value));
}

function response(status: number, type: string, body: string): HttpResponse {
  return { status, headers: { ...HEADERS, 'content-type': `${type}; charset=utf-8` }, body };
}
