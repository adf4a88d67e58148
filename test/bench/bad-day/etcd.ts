/** Three members of etcd with their default timing. The events happen to the leader, and clients use the JSON gateways of the others. */

import { randomInt } from 'node:crypto';
import { Agent, type IncomingMessage, request } from 'node:http';
import { json } from 'node:stream/consumers';
import { freePort } from '../../support/free-port.ts';
import { scratch } from '../../support/scratch.ts';
import { type ServerProcess, startProgram } from '../../support/server-process.ts';
import { eventually } from '../../support/until.ts';
import { forAllKeys, kill, type Load, pause, READ_SHARE, type Subject, VALUE } from './subject.ts';

interface Status {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
}

type Members = [ServerProcess, ServerProcess, ServerProcess];

const agent = new Agent({ keepAlive: true, maxSockets: 1_000 });
const urlOf = (port: number): string => `http://127.0.0.1:${port}`;
const keyOf = (key: number): string => btoa(`page:${key}`);

export async function startEtcdSubject(load: Load): Promise<Subject> {
  const members = await startMembers();
  const [, , victim] = members;
  const value = VALUE.toString('base64');
  // The clients stay where they are, so the leadership is moved to the third member before each event.
  const makeVictimLead = async (): Promise<void> => {
    const statuses = (await Promise.all(members.map((member) => call(member, 'maintenance/status', {})))) as Status[];
    const current = members[statuses.findIndex((status) => status.leader === status.header.member_id)];
    if (current === undefined) throw new Error('etcd has no leader');
    await call(current, 'maintenance/transfer-leadership', { targetID: statuses[2]?.header.member_id });
  };
  await eventually(makeVictimLead);
  await forAllKeys(load, (key) => call(victim, 'kv/put', { key: keyOf(key), value }));
  return {
    prepare: () => eventually(makeVictimLead),
    events: { pause: () => pause(victim), kill: () => kill(victim) },
    request(side) {
      const key = keyOf(randomInt(load.keys));
      return Math.random() < READ_SHARE
        ? call(members[side], 'kv/range', { key })
        : call(members[side], 'kv/put', { key, value });
    },
    stop: () => Promise.all(members.map((member) => member.kill())),
  };
}

async function startMembers(): Promise<Members> {
  const places = [];
  for (const name of ['a', 'b', 'c']) places.push({ name, port: await freePort(), peerUrl: urlOf(await freePort()) });
  const cluster = places.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  return places.map(({ name, port, peerUrl }) => {
    const flags = [
      `--name=${name}`,
      `--initial-cluster=${cluster}`,
      `--listen-client-urls=${urlOf(port)}`,
      `--advertise-client-urls=${urlOf(port)}`,
      `--listen-peer-urls=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
    return startProgram(['etcd', ...flags], { directory: scratch(), port });
  }) as Members;
}

async function call({ port }: ServerProcess, path: string, body: object): Promise<unknown> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(`${urlOf(port)}/v3/${path}`, { method: 'POST', agent }, resolve)
      .on('error', reject)
      .end(JSON.stringify(body));
  });
  const answer = await json(response);
  if (response.statusCode !== 200) throw new Error(`HTTP-${response.statusCode} ${JSON.stringify(answer)}`);
  return answer;
}
