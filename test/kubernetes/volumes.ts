/** Stands in for a storage driver, whose volumes are folders, and fills the volumes of pods as the kubelet does. */

import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../src/util/assert.ts';
import { scratch } from '../support/scratch.ts';
import type { Api, Claim, Pod, Source, Volume } from './api.ts';

export class Volumes {
  private readonly api: Api;
  private readonly root = scratch();

  constructor(api: Api) {
    this.api = api;
  }

  async addStorageClass(): Promise<void> {
    await this.api.send('POST', '/apis/storage.k8s.io/v1/storageclasses', {
      metadata: { name: 'folders', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
      provisioner: 'example.org/folders',
      allowVolumeExpansion: true,
    });
  }

  /** Gives each new claim a volume, and reports the size that a claim asks for. A folder has no size of its own. */
  async provision(): Promise<void> {
    for (const { metadata, spec, status } of await this.api.list<Claim>('/api/v1/persistentvolumeclaims')) {
      const { name, namespace, uid } = metadata;
      const capacity = spec.resources.requests;
      if (status.phase === 'Pending') {
        const { accessModes, storageClassName } = spec;
        const hostPath = { path: join(this.root, uid) };
        await this.api.send('POST', '/api/v1/persistentvolumes', {
          metadata: { name: uid },
          spec: { accessModes, storageClassName, capacity, hostPath, claimRef: { name, namespace, uid } },
        });
      } else if (status.capacity?.storage !== capacity.storage) {
        const path = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${name}/status`;
        await this.api.send('PATCH', path, { status: { capacity } });
      }
    }
  }

  /** Returns the folder of a volume. One with a ConfigMap or a Secret gets their present contents. */
  async folderOf(pod: Pod, volume: Volume): Promise<string> {
    const { namespace, uid } = pod.metadata;
    let folder = join(this.root, `${uid}-${volume.name}`);
    if (volume.persistentVolumeClaim !== undefined) {
      const path = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${volume.persistentVolumeClaim.claimName}`;
      folder = join(this.root, must(await this.api.send<Claim>('GET', path), 'the claim exists').metadata.uid);
      mkdirSync(join(folder, 'lost+found'), { recursive: true });
    }
    mkdirSync(folder, { recursive: true });
    chownSync(folder, 0, pod.spec.securityContext.fsGroup);
    chmodSync(folder, 0o2775);
    for (const source of volume.projected?.sources ?? [volume]) {
      for (const [path, content] of await this.filesOf(pod, source)) writeFileSync(join(folder, path), content);
    }
    return folder;
  }

  private async filesOf(pod: Pod, { configMap, secret, serviceAccountToken }: Source): Promise<Map<string, string>> {
    const { namespace } = pod.metadata;
    if (serviceAccountToken !== undefined) {
      const path = `/api/v1/namespaces/${namespace}/serviceaccounts/${pod.spec.serviceAccountName}/token`;
      const answer = await this.api.send<{ status: { token: string } }>('POST', path, { spec: {} });
      return new Map([[serviceAccountToken.path, must(answer, 'the account exists').status.token]]);
    }
    const name = configMap?.name ?? secret?.name ?? secret?.secretName;
    if (name === undefined) return new Map();
    const contents = await this.api.contentsOf(namespace, secret === undefined ? 'configmaps' : 'secrets', name);
    const items = (configMap ?? secret)?.items;
    return new Map(items?.map(({ key, path }) => [path, must(contents.get(key), `${name} has ${key}`)]) ?? contents);
  }
}
