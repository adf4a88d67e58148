/** Starts etcd, the API server, the controllers, the scheduler, kube-proxy and CoreDNS. Requires: the suite has namespaces of its own. */

import { execFileSync, spawn } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../support/until.ts';
import { Api } from './api.ts';

/** The address at which the pods reach the suite's own network namespace. */
export const GATEWAY = '10.244.0.1';
export const CLIENT_HOSTS = Array.from({ length: 6 }, (_, i) => `10.245.0.${i + 1}`);
export const SERVICE_RANGE = '10.96.0.0/16';
/** The machine to which kube-proxy belongs. */
export const PROXY_MACHINE = 'machine-0';

const FOLDER = '/run/kubernetes';
const API_URL = `https://${GATEWAY}:6443`;
export const AUTHORITY = `${FOLDER}/apiserver.crt`;
export const KUBECONFIG = `${FOLDER}/kubeconfig`;
const ETCD_URL = 'http://127.0.0.1:2379';

export const RESOLVER = `nameserver ${GATEWAY}
search default.svc.cluster.local svc.cluster.local cluster.local
options ndots:5
`;

/** As kubeadm writes it, without a forwarder. */
const COREFILE = `.:53 {
  bind ${GATEWAY}
  kubernetes cluster.local {
    kubeconfig ${KUBECONFIG} suite
    ttl 30
  }
  template ANY ANY svc {
    rcode NXDOMAIN
  }
}`;

const NETWORK = `
  ip link add gateway type bridge
  ip address add ${GATEWAY}/16 dev gateway
  for host in ${CLIENT_HOSTS.join(' ')}; do ip address add $host/32 dev lo; done
  ip link set gateway up
  ip route add ${SERVICE_RANGE} dev gateway
  echo 1 >/proc/sys/net/ipv4/ip_forward
  mount --bind ${FOLDER}/resolv.conf /etc/resolv.conf`;

function write(name: string, content: string): string {
  writeFileSync(join(FOLDER, name), content);
  return join(FOLDER, name);
}

/** The programs write their logs into the folder `logs`, and end with the suite. Also points kubectl and helm at the cluster. */
export async function startControlPlane(logs: string): Promise<Api> {
  const start = (line: string): void => {
    const [program = '', ...words] = line.split(/\s+/);
    const log = openSync(join(logs, `${program}.log`), 'w');
    spawn(program, words, { stdio: ['ignore', log, log] }).once('exit', () => {
      throw new Error(`${program} has ended; see its log in ${logs}`);
    });
  };
  mkdirSync(FOLDER);
  write('resolv.conf', RESOLVER);
  execFileSync('sh', ['-ec', NETWORK]);
  const token = randomUUID();
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = write('accounts.key', String(privateKey.export({ type: 'pkcs1', format: 'pem' })));
  write(
    'kubeconfig',
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'suite', cluster: { server: API_URL, 'certificate-authority': AUTHORITY } }],
      users: [{ name: 'suite', user: { token } }],
      contexts: [{ name: 'suite', context: { cluster: 'suite', user: 'suite' } }],
      'current-context': 'suite',
    }),
  );
  Object.assign(process.env, { KUBECONFIG, HOME: FOLDER });

  start(`etcd --data-dir ${FOLDER}/etcd --listen-client-urls ${ETCD_URL} --advertise-client-urls ${ETCD_URL}`);
  // From version 1.35 on, the gate for the zones of pods is open by default.
  start(`kube-apiserver --etcd-servers ${ETCD_URL} --cert-dir ${FOLDER} --bind-address ${GATEWAY} --advertise-address ${GATEWAY}
    --service-cluster-ip-range ${SERVICE_RANGE} --token-auth-file ${write('tokens', `${token},suite,suite,system:masters\n`)}
    --authorization-mode RBAC --service-account-issuer https://kubernetes.default.svc --service-account-key-file ${key}
    --service-account-signing-key-file ${key} --disable-admission-plugins TaintNodesByCondition
    --feature-gates PodTopologyLabelsAdmission=true --kubelet-preferred-address-types InternalIP`);
  const api = await eventually(async () => {
    const client = new Api(API_URL, token, readFileSync(AUTHORITY, 'utf8'));
    if ((await client.send('GET', '/api/v1/namespaces/default/services/kubernetes')) === undefined) {
      throw new Error('the API server is starting');
    }
    return client;
  });
  const common = `--kubeconfig ${KUBECONFIG} --leader-elect=false --secure-port 0`;
  // The stand-ins for kubelets send no heartbeats.
  start(`kube-controller-manager ${common} --root-ca-file ${AUTHORITY} --controllers *,-node-lifecycle-controller
    --flex-volume-plugin-dir ${FOLDER}/plugins`);
  // The scheduler can miss that a claim was bound a moment after its pod was made, and would look again only after five minutes.
  start(`kube-scheduler ${common} --pod-max-in-unschedulable-pods-duration 5s`);
  // With these zeros it changes no setting of the kernel outside this network namespace.
  start(`kube-proxy --kubeconfig ${KUBECONFIG} --hostname-override ${PROXY_MACHINE} --proxy-mode iptables --oom-score-adj 0
    --iptables-localhost-nodeports=false --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0
    --conntrack-tcp-timeout-close-wait 0`);
  start(`coredns -conf ${write('Corefile', COREFILE)}`);
  return api;
}
