/** A machine with a real kubelet and containerd. It is emulated, since both would change the control groups and settings of their host. */

import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { DebianGuest, GUEST_HOST, GUEST_LINK, guestRoot, SUITE_HOST } from '../guest/debian-guest.ts';
import { newDisk } from '../guest/emulator.ts';
import type { Api, Pod } from './api.ts';
import { PAUSE_IMAGE } from './built-images.ts';
import { AUTHORITY, GATEWAY, KUBECONFIG, PROXY_MACHINE, SERVICE_RANGE } from './control-plane.ts';

const POD_RANGE = '10.247.0.0/24';

/**
 * The Services are those of the suite's kube-proxy. If one leads from a pod to another, the answer must pass there too.
 */
const NETWORK = `
  ip route add ${POD_RANGE} via ${GUEST_HOST}
  iptables -t nat -A POSTROUTING -s ${POD_RANGE} -o ${GUEST_LINK} -j MASQUERADE`;

const KUBELET = {
  apiVersion: 'kubelet.config.k8s.io/v1beta1',
  kind: 'KubeletConfiguration',
  // The API server has no certificate for kubelets.
  authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
  authorization: { mode: 'AlwaysAllow' },
  cgroupDriver: 'systemd',
  clusterDNS: [GATEWAY],
  clusterDomain: 'cluster.local',
  makeIPTablesUtilChains: false,
  runtimeRequestTimeout: '10m',
};

const FILES = {
  '/etc/kubernetes/kubelet.json': JSON.stringify(KUBELET),
  '/etc/systemd/system/kubelet.service': `[Unit]
After=containerd.service network-online.target
Wants=network-online.target
[Service]
ExecStart=/usr/local/bin/kubelet --config /etc/kubernetes/kubelet.json --kubeconfig /etc/kubernetes/kubeconfig \\
  --hostname-override ${PROXY_MACHINE} --node-ip ${GUEST_HOST} --node-labels topology.kubernetes.io/zone=zone-0
[Install]
WantedBy=multi-user.target
`,
  '/etc/containerd/config.toml': `version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${PAUSE_IMAGE}"
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = true
`,
  '/etc/cni/net.d/pods.conflist': JSON.stringify({
    cniVersion: '1.0.0',
    name: 'pods',
    plugins: [{ type: 'ptp', ipam: { type: 'host-local', subnet: POD_RANGE, routes: [{ dst: '0.0.0.0/0' }] } }],
  }),
  // These are the control plane and the clients, and the Services.
  '/etc/systemd/network/suite.network.d/routes.conf': ['10.244.0.0/15', SERVICE_RANGE]
    .map((range) => `[Route]\nDestination=${range}\nGateway=${SUITE_HOST}\n`)
    .join(''),
  '/etc/sysctl.d/forward.conf': 'net.ipv4.ip_forward = 1\n',
  '/etc/tmpfiles.d/authority.conf': `C ${AUTHORITY} - - - - /etc/kubernetes/authority.crt\n`,
};

/** Call it before entering namespaces. */
export function machineRoot(): string {
  return guestRoot(['containerd', 'containernetworking-plugins', 'iptables']);
}

export class GuestMachine {
  readonly guest: DebianGuest;
  private readonly api: Api;

  /** `images` is a folder of image archives. Requires: the control plane runs. */
  constructor(api: Api, images: string) {
    const copies = {
      '/usr/local/bin/kubelet': execFileSync('which', ['kubelet'], { encoding: 'utf8' }).trim(),
      '/etc/kubernetes/kubeconfig': KUBECONFIG,
      '/etc/kubernetes/authority.crt': AUTHORITY,
      ...Object.fromEntries(readdirSync(images).map((name) => [`/images/${name}`, join(images, name)])),
    };
    this.api = api;
    this.guest = new DebianGuest({
      root: machineRoot(),
      memoryMiB: 4096,
      files: FILES,
      copies,
      spareDisks: [newDisk()],
    });
    execFileSync('sh', ['-ec', NETWORK]);
  }

  /** Boots the machine, and offers its spare disk as a volume, which the kubelet mounts. */
  async start(): Promise<void> {
    await this.guest.boot();
    await this.guest.shell(`
      for archive in /images/*; do sudo ctr --namespace k8s.io images import $archive; done
      sudo systemctl enable --now kubelet`);
    const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [PROXY_MACHINE] }];
    await this.api.send('POST', '/api/v1/persistentvolumes', {
      metadata: { name: 'spare-disk' },
      spec: {
        accessModes: ['ReadWriteOnce'],
        capacity: { storage: '20Gi' },
        local: { path: '/dev/vdb', fsType: 'ext4' },
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
      },
    });
  }

  async isReady(name: string): Promise<boolean> {
    const pod = await this.api.send<Pod>('GET', `/api/v1/namespaces/default/pods/${name}`);
    if (pod === undefined || pod.metadata.deletionTimestamp !== undefined) return false;
    return pod.status.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true;
  }
}
