/** INFO: the state of the server, in sections. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import { isAtSentinelPort, isGuest } from '../dispatch/sentinel-port.ts';
import { isReadyCheck, modeFor, sentinelFields } from './sentinel.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import type { Client } from '../dispatch/client.ts';
import { coverageOf } from '../dispatch/cluster/shard.ts';
import { slotCountsOf } from './slot-counts.ts';
import { type InfoFields, infoText } from './info-format.ts';
import { pauseFields } from './info-pause.ts';
import {
  clientFields,
  commandStatFields,
  cpuFields,
  coordinationFields,
  engineFields,
  errorStatFields,
  keyspaceFields,
  kvorumFields,
  latencyStatFields,
  memoryFields,
  persistenceFields,
  replicationFields,
  serverFields,
  statFields,
} from './info-sections.ts';
import type { Health } from '../dispatch/node-services.ts';
import { type Reply, VerbatimReply } from '../commands/reply.ts';
import { plainRow } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { moduleFields } from './modules.ts';
import { isEmulatedFor } from '../dispatch/emulation.ts';

interface Section {
  readonly title: string;
  /** Whether it is shown when no section is named. */
  readonly isDefault: boolean;
  fields(server: Server, client?: Client): InfoFields;
}

/** Some clients (redis-py's cluster client, redis-cli --cluster) check `cluster_enabled` before they use CLUSTER SLOTS. */
function clusterFields(server: Server, client?: Client): InfoFields {
  if (client !== undefined && isEmulatedFor(client, server.config)) return [['cluster_enabled', 0]];
  const { cluster } = server;
  const enabled = ['cluster_enabled', Number(cluster !== undefined)] as const;
  if (cluster?.topology === undefined) return [enabled];
  const { shortOfReplicas } = slotCountsOf(cluster, cluster.topology);
  return [
    enabled,
    ['cluster_slots_short_of_replicas', shortOfReplicas],
    ['cluster_peers_relayed', cluster.busMetrics()['peers_relayed'] ?? 0],
    ['cluster_bus_exposure', server.busExposure()],
  ];
}

function keyspaceFor(server: Server, client?: Client): InfoFields {
  return keyspaceFields(server, client === undefined ? undefined : coverageOf(client, server.cluster));
}

/** By the names that INFO takes, in the order in which they are shown. */
const SECTIONS: ReadonlyMap<string, Section> = new Map<string, Section>([
  ['server', { title: 'Server', isDefault: true, fields: serverFields }],
  [
    'clients',
    { title: 'Clients', isDefault: true, fields: (server) => [...clientFields(server), ...pauseFields(server)] },
  ],
  ['memory', { title: 'Memory', isDefault: true, fields: memoryFields }],
  ['persistence', { title: 'Persistence', isDefault: true, fields: persistenceFields }],
  ['stats', { title: 'Stats', isDefault: true, fields: statFields }],
  ['replication', { title: 'Replication', isDefault: true, fields: replicationFields }],
  ['cpu', { title: 'CPU', isDefault: true, fields: cpuFields }],
  ['modules', { title: 'Modules', isDefault: true, fields: moduleFields }],
  ['commandstats', { title: 'Commandstats', isDefault: false, fields: commandStatFields }],
  ['errorstats', { title: 'Errorstats', isDefault: true, fields: errorStatFields }],
  ['latencystats', { title: 'Latencystats', isDefault: false, fields: latencyStatFields }],
  ['cluster', { title: 'Cluster', isDefault: true, fields: clusterFields }],
  ['keyspace', { title: 'Keyspace', isDefault: true, fields: keyspaceFor }],
  ['kvorum', { title: 'Kvorum', isDefault: true, fields: kvorumFields }],
  ['coordination', { title: 'Coordination', isDefault: true, fields: coordinationFields }],
  ['engine', { title: 'Engine', isDefault: true, fields: engineFields }],
]);

/** The built-in sections, and then one for each module that has fields. */
function sectionsOf(server: Server, client: Client | undefined): ReadonlyMap<string, Section> {
  const ofModules = (server.modules?.sections ?? []).map(({ name, fields }): [string, Section] => [
    name,
    { title: name.charAt(0).toUpperCase() + name.slice(1), isDefault: true, fields: () => fields(client) },
  ]);
  return new Map([...SECTIONS, ...ofModules]);
}

/** What libraries need in order to recognise a Sentinel. The other fields tell of keys, clients and files. */
const GUEST_FIELDS = ['redis_version', 'redis_mode', 'run_id'];

const GUEST_SECTIONS = new Map<string, Section>([
  [
    'server',
    {
      title: 'Server',
      isDefault: true,
      fields: (server, client) => serverFields(server, client).filter(([name]) => GUEST_FIELDS.includes(name)),
    },
  ],
]);

/** Names of the requested sections. */
function wanted(args: Args, sections = SECTIONS): ReadonlySet<string> {
  const words = Array.from({ length: args.count - 1 }, (_, i) => args.text(i + 1).toLowerCase());
  const names = new Set<string>();
  for (const word of words.length === 0 ? ['default'] : words) {
    if (word === 'all' || word === 'everything' || word === 'default') names.add('sentinel');
    if (word === 'all' || word === 'everything') for (const name of sections.keys()) names.add(name);
    else if (word === 'default') {
      for (const [name, section] of sections) if (section.isDefault) names.add(name);
    } else names.add(word);
  }
  return names;
}

/** Whether INFO shows the section. With `shard`, it describes the node that replies, at whichever port it is asked. */
export function asksFor(args: Args, section: string): boolean {
  return wanted(args).has(section);
}

/** The reply of INFO to these arguments. */
export function infoOf(server: Server, args: Args, client?: Client): string {
  const sections = client !== undefined && isGuest(server.config, client) ? GUEST_SECTIONS : sectionsOf(server, client);
  const names = wanted(args, sections);
  const texts = [...sections]
    .filter(([name]) => names.has(name))
    .map(([, section]) => infoText(section.title, section.fields(server, names.has('shard') ? undefined : client)));
  const { shard } = server.machine;
  if (names.has('shard') && shard !== undefined) {
    texts.push(
      infoText('Shard', [
        ['shard_index', shard.index],
        ['shard_count', shard.count],
      ]),
    );
  }
  if (names.has('sentinel') && isAtSentinelPort(server.config, client)) {
    texts.push(infoText('Sentinel', sentinelFields(server, client)));
  }
  return texts.join('\r\n');
}

/** The section `health` makes a write, so it is shown only if it is named, and not to a script or a guest. */
function testsHealth(args: Args, { client, server }: ServerContext): boolean {
  return client.caller === undefined && !isGuest(server.config, client) && asksFor(args, 'health');
}

async function withHealth(text: string, health: Health): Promise<Reply> {
  const section = infoText('Health', [['write_test', await health.test()]]);
  return new VerbatimReply('txt', text === '' ? section : `${text}\r\n${section}`);
}

function info(_view: View, args: Args, context: ServerContext): Reply | Promise<Reply> {
  const { client, server } = context;
  const text = infoOf(server, args, client);
  if (args.count > 1 && server.health !== undefined && testsHealth(args, context))
    return withHealth(text, server.health);
  // A Sentinel sends a bulk string in RESP3 too.
  if (modeFor(server, client) === 'sentinel') return text;
  if (args.count > 1) return new VerbatimReply('txt', text);
  const omitsRole = isReadyCheck(client);
  client.cluster.infoAt = client.commandsRun;
  return new VerbatimReply('txt', omitsRole ? text.replace('\nrole:master\r', '') : text);
}

export const infoCommands: readonly ServerCommand[] = [
  plainRow('server', {
    name: 'info',
    arity: -1,
    syntax: '[section]...',
    tips: ['nondeterministic_output', 'request_policy:all_shards', 'response_policy:special'],
    flags: ['loading', 'stale'],
    categories: ['dangerous'],
    since: '1.0.0',
    summary: 'Returns information and statistics about the server.',
    run: info,
  }),
];
