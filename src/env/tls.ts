/** TLS behind `Network`: node:tls. Between nodes both sides have a certificate signed by the same authority. */

import { constants, createPrivateKey, X509Certificate } from 'node:crypto';
import { isIP, type ServerOpts } from 'node:net';
import {
  connect,
  createSecureContext,
  createServer,
  type PeerCertificate,
  type SecureContextOptions,
  type Server,
  type TlsOptions,
  type TLSSocket,
} from 'node:tls';
import type { Connection, TlsServerIdentity, TlsIdentity } from './env.ts';
import { HANDSHAKE_MS, type HandshakeOptions, Handshakes } from './accept-guard.ts';

/** Nodes have addresses that no certificate names: what counts is who signed it (as in Redis's bus). */
const MIN_VERSION = 'TLSv1.2';
const MAX_VERSION = 'TLSv1.3';

/** As in Redis. */
const DEFAULT_SESSION_SECONDS = 300;

const CERTIFICATE = /-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^]*?-----END .*-----/g;

/** The extended key usage serverAuth. */
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';

/** Node.js does not decode nsCertType. This is its DER in hexadecimal: the OID, an optional "critical", and the bits. */
const NS_CERT_TYPE = /06096086480186f8420101(?:0101ff)?04040302..(..)/g;
const NS_SERVER = 0x40;

export type TcpOptions = Pick<ServerOpts, 'noDelay' | 'keepAlive' | 'keepAliveInitialDelay'>;

/** `onSocket` gets connections whose peer has shown a valid certificate, or need not show one; all others are closed. */
export function createTlsServer(
  tls: TlsServerIdentity,
  options: TcpOptions,
  onSocket: (socket: TLSSocket) => void,
  limits: HandshakeOptions,
): Server {
  const server = createServer({ ...serverOptionsOf(tls), ...options }, (socket) => {
    handshakes.done(socket);
    // Resets and similar errors are followed by `close`, which is all that matters.
    socket.on('error', () => {});
    // A peer that closes its sending side may still wait for replies.
    socket.allowHalfOpen = true;
    if (hasInvalidCertificate(socket)) socket.destroy();
    else onSocket(socket);
  });
  const handshakes = new Handshakes(server, limits);
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  return server;
}

/** A server with these options must close the connections for which `hasInvalidCertificate` is true. */
export function serverOptionsOf(tls: TlsServerIdentity): TlsOptions {
  const { asks = 'always' } = tls;
  return {
    ...checkedContextOf(tls),
    requestCert: asks !== 'never',
    rejectUnauthorized: asks === 'always',
    handshakeTimeout: HANDSHAKE_MS,
  };
}

/**
 * The socket emits `error` as long as there is no connection; `onOpen` is called once the peer has shown a valid
 * certificate.
 */
export function connectTls(
  to: { readonly host: string; readonly port: number; readonly timeoutMs?: number },
  tls: TlsIdentity,
  onOpen: () => void,
): TLSSocket {
  const { host, port, timeoutMs } = to;
  // Node.js sends no SNI unless it is given a name, and RFC 6066 forbids IP addresses there.
  const servername = tls.serverName ?? (isIP(host) === 0 ? host : undefined);
  const socket = connect({
    ...contextOf({ ...tls, ...tls.outgoing }),
    host,
    port,
    ...(servername === undefined ? {} : { servername }),
    rejectUnauthorized: true,
    // The system's CAs sign certificates for anyone, so with them the host name is checked too.
    ...(tls.ca === '' ? {} : { checkServerIdentity: () => undefined }),
  });
  socket.setNoDelay(true);
  if (timeoutMs !== undefined) socket.setTimeout(timeoutMs, () => socket.destroy(new Error('no answer')));
  socket.once('secureConnect', () => {
    if (timeoutMs !== undefined) socket.setTimeout(0).removeAllListeners('timeout');
    onOpen();
  });
  return socket;
}

/** Requires: the peer has shown a valid one, or need not. */
export function describeCertificate(socket: TLSSocket): NonNullable<Connection['certificate']> {
  const certificate = socket.getPeerCertificate();
  const { subject, subjectaltname } = certificate;
  const uri = /(?:^|, )URI:([^,]+)/.exec(subjectaltname ?? '');
  const names = subject?.CN;
  return { CN: Array.isArray(names) ? names.at(-1) : names, URI: uri?.[1], isClientOnly: isClientOnly(certificate) };
}

/** An issuer restricts a certificate by its extended key usage, or by the older extension nsCertType. */
function isClientOnly({ ext_key_usage: usages, raw }: Partial<PeerCertificate>): boolean {
  if (usages !== undefined && !usages.includes(SERVER_AUTH)) return true;
  const types = [...(raw?.toString('hex') ?? '').matchAll(NS_CERT_TYPE)];
  return types.some(([, bits = '']) => (Number.parseInt(bits, 16) & NS_SERVER) === 0);
}

/** If a certificate is optional, node:tls also accepts a client that has shown an invalid one. */
export function hasInvalidCertificate(socket: TLSSocket): boolean {
  return !socket.authorized && Object.keys(socket.getPeerCertificate()).length > 0;
}

/**
 * Throws for what node:tls would accept silently and then fail every handshake with: a key of another type than the
 * certificate's, or a damaged CA certificate, after which it ignores all others.
 */
export function checkedContextOf(tls: TlsIdentity): SecureContextOptions {
  checkKey(tls);
  if (tls.outgoing !== undefined) {
    const outgoing = { ...tls, ...tls.outgoing };
    checkKey(outgoing);
    // Otherwise that would throw with each connection that this side opens.
    createSecureContext(contextOf(outgoing));
  }
  const damaged = (tls.ca.match(CERTIFICATE) ?? []).findIndex((authority) => parsed(authority) === undefined);
  if (damaged >= 0) throw new Error(`CA certificate ${damaged + 1} is damaged`);
  return contextOf(tls);
}

function checkKey({ cert, key, passphrase }: TlsIdentity): void {
  const own = createPrivateKey({ key, ...(passphrase === undefined ? {} : { passphrase }) });
  if (!new X509Certificate(cert).checkPrivateKey(own))
    throw new Error('the private key does not match the certificate');
}

function parsed(certificate: string): X509Certificate | undefined {
  try {
    return new X509Certificate(certificate);
  } catch {
    return undefined;
  }
}

function contextOf(tls: TlsIdentity): SecureContextOptions {
  const { cert, key, passphrase, ca, versions, ciphers, dhParameters, sessionSeconds = DEFAULT_SESSION_SECONDS } = tls;
  return {
    ...(cert === '' ? {} : { cert, key }),
    ...(passphrase === undefined ? {} : { passphrase }),
    ...(ca === '' ? {} : { ca }),
    minVersion: versions?.min ?? MIN_VERSION,
    maxVersion: versions?.max ?? MAX_VERSION,
    ...(ciphers === undefined ? {} : { ciphers }),
    honorCipherOrder: tls.prefersOwnCiphers === true,
    ...(dhParameters === undefined ? {} : { dhparam: dhParameters }),
    ...(sessionSeconds === 0 ? { secureOptions: constants.SSL_OP_NO_TICKET } : { sessionTimeout: sessionSeconds }),
  };
}
