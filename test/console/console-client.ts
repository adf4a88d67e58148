/** Sends the requests of the console's page, or deliberately different ones. */

import { type IncomingHttpHeaders, request as httpRequest } from 'node:http';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Batch, Login, Value, Words } from '../../src/console/api.ts';

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** A header that is undefined is not sent. */
type Headers = Readonly<Record<string, string | undefined>>;

export class ConsoleClient {
  token: string | undefined = undefined;
  private readonly origin: string;
  private readonly options: RequestOptions;

  constructor(origin: string, options: RequestOptions = {}) {
    this.origin = origin;
    this.options = options;
  }

  send(method: string, path: string, headers: Headers = {}, body = ''): Promise<Answer> {
    const request = this.origin.startsWith('https:') ? httpsRequest : httpRequest;
    const given = Object.fromEntries(Object.entries(headers).filter(([, value]) => value !== undefined));
    return new Promise((resolve, reject) => {
      request(this.origin, { ...this.options, method, path, headers: given, agent: false }, (response) => {
        const { statusCode: status = 0, headers } = response;
        text(response).then((body) => resolve({ status, headers, body }), reject);
      })
        .on('error', reject)
        .end(body);
    });
  }

  post(name: string, body: unknown = {}, headers: Headers = {}): Promise<Answer> {
    const authorization = this.token && `Bearer ${this.token}`;
    const usual = { origin: this.origin, 'content-type': 'application/json', authorization };
    return this.send('POST', `/api/${name}`, { ...usual, ...headers }, JSON.stringify(body));
  }

  /** Rejects unless the status is 200. */
  async ask<T>(name: string, body?: unknown): Promise<T> {
    const answer = await this.post(name, body);
    if (answer.status !== 200) throw new Error(`${answer.status} ${answer.body}`);
    return JSON.parse(answer.body) as T;
  }

  async logIn(user: string, password: string): Promise<this> {
    this.token = (await this.ask<Login>('login', { user, password })).token;
    return this;
  }

  async call(words: Words, options: Omit<Batch, 'commands'> = {}): Promise<Value | undefined> {
    return (await this.ask<Value[]>('run', { ...options, commands: [words] }))[0];
  }
}
