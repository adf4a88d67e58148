/** An HTTP or HTTPS server for the web console. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createHttpsServer, Server as HttpsServer } from 'node:https';
import { TLSSocket } from 'node:tls';
import type { HttpRequest, HttpResponse, Listener, TlsServerIdentity } from './env.ts';
import { plainAddress } from './connection.ts';
import { bindReason } from './network.ts';
import { checkedContextOf, hasInvalidCertificate, describeCertificate, serverOptionsOf } from './tls.ts';
import { Handshakes } from './accept-guard.ts';

/** A browser opens at most six connections. */
const MAX_CONNECTIONS = 256;

/** A client that needs longer for its request is disconnected. */
export const TIMEOUTS = { headersTimeout: 10_000, requestTimeout: 30_000, connectionsCheckingInterval: 5_000 };

/** Connections that have sent no request may take only half of the places, so they cannot keep a real client out. */
export function limitConnections(server: Server): void {
  server.maxConnections = MAX_CONNECTIONS;
  const handshakes = new Handshakes(server, { most: MAX_CONNECTIONS / 2 });
  server.prependListener('request', ({ socket }: IncomingMessage) => handshakes.done(socket));
}

export interface HttpServerOptions {
  readonly host: string;
  readonly port: number;
  readonly tls: TlsServerIdentity | undefined;
  /** Must not reject. */
  respond(request: HttpRequest): Promise<HttpResponse>;
}

/** Rejects with a message for the operator if the address cannot be bound. */
export async function listenHttp({ host, port, tls, respond }: HttpServerOptions): Promise<Listener> {
  const serve = (message: IncomingMessage, response: ServerResponse): void => {
    if (message.socket instanceof TLSSocket && hasInvalidCertificate(message.socket)) {
      message.socket.destroy();
      return;
    }
    void respond(requestOf(message)).then(({ status, headers, body }) => {
      response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) }).end(body);
    });
  };
  const server =
    tls === undefined
      ? createServer(TIMEOUTS, serve)
      : createHttpsServer({ ...TIMEOUTS, ...serverOptionsOf(tls) }, serve);
  limitConnections(server);
  await new Promise<void>((resolve, reject) => {
    // The listener stays, so that a later failure to accept a connection does not end the process.
    server.on('error', (error) => reject(new Error(bindReason(error, host, port), { cause: error })));
    server.listen({ host, port, exclusive: true }, resolve);
  });
  return {
    port,
    ...(server instanceof HttpsServer
      ? { renewTls: (fresh: TlsServerIdentity) => server.setSecureContext(checkedContextOf(fresh)) }
      : {}),
    close: () => {
      server.close();
      return Promise.resolve();
    },
  };
}

function requestOf(message: IncomingMessage): HttpRequest {
  const { socket, method = '', url = '' } = message;
  return {
    method,
    path: url.replace(/\?.*/s, ''),
    // Only Set-Cookie, which a request does not have, would be a list.
    headers: message.headers as HttpRequest['headers'],
    peer: plainAddress(socket.remoteAddress, socket.remotePort),
    local: plainAddress(socket.localAddress, socket.localPort),
    certificate: socket instanceof TLSSocket && socket.authorized ? describeCertificate(socket) : undefined,
    body: (maxBytes) => readBody(message, maxBytes),
  };
}

function readBody(message: IncomingMessage, maxBytes: number): Promise<Uint8Array | undefined> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let length = 0;
    message.on('data', (chunk: Buffer) => {
      length += chunk.length;
      if (length > maxBytes) resolve(undefined);
      else chunks.push(chunk);
    });
    message.on('end', () => resolve(Buffer.concat(chunks)));
    message.on('close', () => resolve(undefined));
  });
}
