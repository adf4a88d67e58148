/**
 * The TLS options, a part of the table in option-table.ts, with the names of Redis. They may all change while the node
 * runs: new connections of clients follow, those between nodes after a restart.
 */

import type { TlsVersion } from '../env/env.ts';
import { choice, integer, OptionError, text, words, yesNo } from './option.ts';

const INT_MAX = 2 ** 31 - 1;

/** In ascending order. */
const VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const satisfies readonly TlsVersion[];

/** Node.js takes a lowest and a highest version, with nothing left out between them. */
function parseVersions(given: readonly string[]): readonly TlsVersion[] {
  const wanted = given.flatMap((word) => word.toLowerCase().split(/[\s,]+/)).filter((word) => word !== '');
  const found = VERSIONS.filter((version) => wanted.includes(version.toLowerCase()));
  if (wanted.some((word) => !VERSIONS.some((version) => version.toLowerCase() === word))) {
    throw new OptionError(`Invalid tls-protocols specified. Use a combination of ${VERSIONS.join(', ')}`);
  }
  const [first] = found;
  if (first !== undefined && VERSIONS.indexOf(first) + found.length - 1 !== VERSIONS.indexOf(found.at(-1) ?? first)) {
    throw new OptionError(`no version between ${first} and ${found.at(-1)} can be left out`);
  }
  return found;
}

export const tlsOptions = {
  'tls-port': integer({
    initial: 0,
    min: 0,
    max: 65_535,
    summary: 'port for clients that use TLS; 0: none. Set port to 0 to serve only these',
  }),
  'tls-auth-clients': choice({
    initial: 'yes',
    choices: ['no', 'yes', 'optional'],
    summary: 'whether clients must have a certificate signed by the authority',
  }),
  'tls-auth-clients-user': choice({
    initial: 'off',
    choices: ['CN', 'URI', 'off'],
    summary: 'a client is the user that this field of its certificate names, if there is one',
  }),
  'tls-cluster': yesNo({
    initial: false,
    change: 'restart',
    summary: 'nodes use TLS between them, with certificates of one authority',
  }),
  'tls-replication': yesNo({
    initial: false,
    change: 'restart',
    summary: 'REPLICAOF and MIGRATE use TLS; with tls-cert-file, so does the bus',
  }),
  'tls-cert-file': text({ initial: '', summary: 'certificate of this node, PEM' }),
  'tls-key-file': text({ initial: '', summary: 'its private key, PEM' }),
  'tls-key-file-pass': text({ initial: '', summary: 'what the key is encrypted with' }),
  'tls-client-cert-file': text({
    initial: '',
    summary: 'certificate to show to other nodes; empty: tls-cert-file',
  }),
  'tls-client-key-file': text({ initial: '', summary: 'its private key, PEM' }),
  'tls-client-key-file-pass': text({ initial: '', summary: 'what that key is encrypted with' }),
  'tls-ca-cert-file': text({
    initial: '',
    summary: 'the authority that signs certificates of clients and nodes, PEM',
  }),
  'tls-ca-cert-dir': text({ initial: '', summary: 'a directory with the certificates of several authorities' }),
  'tls-dh-params-file': text({ initial: '', summary: 'parameters for ciphers with DHE, PEM' }),
  'tls-protocols': words<readonly TlsVersion[]>({
    initial: [],
    summary: 'versions from TLSv1 to TLSv1.3; empty: TLSv1.2 TLSv1.3',
    parse: parseVersions,
    format: (versions) => versions.join(' '),
    lines: (versions) => [[versions.join(' ')]],
  }),
  'tls-ciphers': text({ initial: '', summary: 'ciphers up to TLS 1.2, as OpenSSL names them; empty: safe ones' }),
  'tls-ciphersuites': text({ initial: '', summary: 'ciphers of TLS 1.3; empty: all' }),
  'tls-prefer-server-ciphers': yesNo({ initial: false, summary: 'the node chooses the cipher, not the client' }),
  'tls-session-caching': yesNo({ initial: true, summary: 'clients may resume a session, which is faster' }),
  'tls-session-cache-size': integer({
    initial: 20_480,
    min: 0,
    max: INT_MAX,
    instead: 'clients keep their sessions themselves, in tickets',
    initialHolds: true,
    summary: 'accepted and without effect: clients keep the sessions',
  }),
  'tls-session-cache-timeout': integer({
    initial: 300,
    min: 0,
    max: INT_MAX,
    summary: 'seconds after which a session is over',
  }),
  'tls-auto-reload-interval': integer({
    initial: 0,
    min: 0,
    max: INT_MAX,
    summary: 'seconds after which changed certificate files are read again; 0: 10',
  }),
};

export type TlsOptionName = keyof typeof tlsOptions;

export const tlsOptionNames = Object.keys(tlsOptions) as readonly TlsOptionName[];
