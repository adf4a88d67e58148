/** Signs a request, gives it a deadline, and repeats it while that may help. */

import { AwsV4Signer } from 'aws4fetch';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../env.ts';
import { failureOf, isErrorDocument, MAX_ERROR_BYTES, Refused } from './replies.ts';
import type { BucketSettings, CredentialSource } from './settings.ts';

export interface Patience {
  /** The waits between the attempts of a request. */
  readonly retryMs: readonly number[];
  /** How long the store may be silent. It doubles after each timeout, so that a slow store still gets through. */
  readonly silenceMs: number;
}

export const DEFAULT_PATIENCE: Patience = { retryMs: [250, 500, 1_000, 2_000, 4_000, 8_000], silenceMs: 10_000 };

const MAX_TIMEOUTS = 3;

/** The progress of an upload is hidden by socket buffers, so its deadline allows for this rate, about 1 Mbit/s. */
const UPLOAD_BYTES_PER_MS = 128;

const STALE_CREDENTIALS = new Set(['ExpiredToken', 'InvalidToken', 'TokenRefreshRequired', 'InvalidAccessKeyId']);

export interface Request {
  readonly method: 'GET' | 'PUT' | 'DELETE';
  readonly url: URL;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
}

/** Reads a successful response to its end. If that fails, the request is sent again. */
export type Take<T> = (body: AsyncIterable<Uint8Array>, headers: Headers) => Promise<T>;

export async function bytesOf(body: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** Returns the store's refusal if that is why `send` has rejected. */
export function refusalIn(error: unknown): Refused | undefined {
  return error instanceof Error && error.cause instanceof Refused ? error.cause : undefined;
}

export class Requests {
  private readonly settings: BucketSettings;
  private readonly patience: Patience;
  private hadCredentials = false;

  constructor(settings: BucketSettings, patience: Patience) {
    this.settings = settings;
    this.patience = patience;
  }

  /** Rejects with an error for the operator. */
  async send<T>(request: Request, take: Take<T>): Promise<T> {
    const { credentials } = this.settings;
    const firstMs = this.patience.silenceMs + (request.body?.size ?? 0) / UPLOAD_BYTES_PER_MS;
    let mayRenew = credentials.forget !== undefined;
    for (let attempts = 0, timeouts = 0; ; attempts++) {
      const deadline = new Deadline(firstMs * 2 ** timeouts);
      try {
        return await this.attempt(request, take, deadline).finally(() => deadline.cancel());
      } catch (error) {
        if (deadline.signal.aborted) timeouts++;
        const waitMs = this.patience.retryMs[attempts];
        if (waitMs === undefined || timeouts === MAX_TIMEOUTS) throw this.explained(deadline.signal.reason ?? error);
        if (error instanceof Refused) {
          if (!mayRenew || !STALE_CREDENTIALS.has(error.code)) throw this.explained(error);
          mayRenew = false;
          credentials.forget?.();
        }
        await sleep(waitMs);
      }
    }
  }

  explained(error: unknown): Error {
    const { endpoint, bucket } = this.settings;
    const cause = error instanceof Error && error.cause instanceof Error ? `: ${error.cause.message}` : '';
    return new Error(`bucket ${bucket} at ${endpoint}: ${messageOf(error)}${cause}`, { cause: error });
  }

  private async attempt<T>({ method, url, body, headers }: Request, take: Take<T>, deadline: Deadline): Promise<T> {
    const { accessKeyId, secretAccessKey, sessionToken } = await this.credentials(deadline);
    const signed = await new AwsV4Signer({
      method,
      url: url.toString(),
      headers: { 'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD', ...headers },
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === undefined ? {} : { sessionToken }),
      region: this.settings.region,
      service: 's3',
    }).sign();
    const response = await fetch(signed.url, {
      method,
      headers: signed.headers,
      signal: deadline.signal,
      // The signature is valid for this host and region only.
      redirect: 'manual',
      ...(body === undefined ? {} : { body }),
    });
    return take(this.bodyOf(response, deadline), response.headers);
  }

  /** Throws at its end if the response reports a failure. */
  private async *bodyOf(response: Response, deadline: Deadline): AsyncGenerator<Uint8Array> {
    let start = Buffer.alloc(0);
    for await (const chunk of (response.body ?? []) as AsyncIterable<Uint8Array>) {
      deadline.extend();
      if (start.length <= MAX_ERROR_BYTES) start = Buffer.concat([start, chunk]);
      if (response.ok) yield chunk;
    }
    if (!response.ok || isErrorDocument(start)) throw failureOf(response, start, this.settings.region);
  }

  private async credentials(deadline: Deadline): ReturnType<CredentialSource['get']> {
    const { credentials } = this.settings;
    try {
      const found = await Promise.race([credentials.get(), deadline.passed()]);
      this.hadCredentials = true;
      return found;
    } catch (error) {
      // The next attempt would otherwise wait for the same lookup.
      credentials.forget?.();
      if (this.hadCredentials || deadline.signal.aborted)
        throw new Error('failed to get credentials', { cause: error });
      const advice = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give this machine a role';
      throw new Refused(`found no credentials (${messageOf(error)}): ${advice}`);
    }
  }
}

/** Aborts its signal after a time without progress. */
class Deadline {
  readonly signal: AbortSignal;
  private readonly timer: NodeJS.Timeout;

  constructor(ms: number) {
    const controller = new AbortController();
    this.signal = controller.signal;
    this.timer = setTimeout(() => controller.abort(new Error(`no answer within ${Math.round(ms / 1000)} s`)), ms);
  }

  extend(): void {
    this.timer.refresh();
  }

  cancel(): void {
    clearTimeout(this.timer);
  }

  passed(): Promise<never> {
    return new Promise((_, reject) => this.signal.addEventListener('abort', () => reject(this.signal.reason as Error)));
  }
}
