/** A client of the Kubernetes API with all permissions, and the parts of its objects that the suite reads. */

import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';

export interface Metadata {
  readonly name: string;
  readonly namespace: string;
  readonly uid: string;
  readonly labels?: Record<string, string>;
  readonly deletionTimestamp?: string;
}

export interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly secretKeyRef?: { readonly name: string; readonly key: string };
  };
}

export interface Container {
  readonly name: string;
  readonly image: string;
  readonly command?: string[];
  readonly args?: string[];
  readonly env?: Variable[];
  readonly envFrom?: { readonly secretRef: { readonly name: string } }[];
  readonly ports?: { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts?: { readonly name: string; readonly mountPath: string; readonly readOnly?: boolean }[];
  readonly securityContext?: { readonly readOnlyRootFilesystem?: boolean };
  readonly readinessProbe?: {
    readonly httpGet: { readonly path: string; readonly port: string };
    readonly periodSeconds: number;
    readonly timeoutSeconds: number;
    readonly failureThreshold: number;
  };
}

interface Projection {
  readonly items?: { readonly key: string; readonly path: string }[];
}

/** A source of files. A Secret has `name` in a projected volume, and `secretName` otherwise. */
export interface Source {
  readonly configMap?: Projection & { readonly name: string };
  readonly secret?: Projection & { readonly name?: string; readonly secretName?: string };
  readonly serviceAccountToken?: { readonly path: string };
}

export interface Volume extends Source {
  readonly name: string;
  readonly projected?: { readonly sources: Source[] };
  readonly persistentVolumeClaim?: { readonly claimName: string };
}

export interface Pod {
  readonly metadata: Metadata;
  readonly spec: {
    readonly nodeName?: string;
    readonly serviceAccountName: string;
    readonly restartPolicy: string;
    readonly terminationGracePeriodSeconds: number;
    readonly securityContext: { readonly runAsUser: number; readonly runAsGroup: number; readonly fsGroup: number };
    readonly initContainers?: Container[];
    readonly containers: [Container];
    readonly volumes?: Volume[];
  };
  readonly status: { readonly podIP?: string; readonly conditions?: { type: string; status: string }[] };
}

export interface Claim {
  readonly metadata: Metadata;
  readonly spec: {
    readonly accessModes: string[];
    readonly storageClassName: string;
    readonly resources: { readonly requests: { readonly storage: string } };
  };
  readonly status: { readonly phase: string; readonly capacity?: { readonly storage: string } };
}

const NOT_FOUND = 404;
const CONFLICT = 409;

export class Api {
  private readonly url: string;
  private readonly token: string;
  private readonly agent: Agent;

  constructor(url: string, token: string, authority: string) {
    this.url = url;
    this.token = token;
    this.agent = new Agent({ ca: authority, keepAlive: true });
  }

  /** Resolves to undefined if the object does not exist, or if one that is to be created does. */
  async send<T>(method: string, path: string, body?: object): Promise<T | undefined> {
    const content = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.token}`,
      'content-type': method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json',
      'content-length': Buffer.byteLength(content),
    };
    const sent = request(this.url + path, { method, headers, agent: this.agent }).end(content);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const [status, answer] = [response.statusCode ?? 0, await text(response)];
    if (status === NOT_FOUND || status === CONFLICT) return undefined;
    if (status >= 300) throw new Error(`${method} ${path} answered ${status}: ${answer}`);
    return JSON.parse(answer) as T;
  }

  async list<T>(path: string): Promise<T[]> {
    return (await this.send<{ items: T[] }>('GET', path))?.items ?? [];
  }

  /** Returns the contents of a ConfigMap or a Secret, by key. */
  async contentsOf(namespace: string, kind: 'configmaps' | 'secrets', name: string): Promise<Map<string, string>> {
    const path = `/api/v1/namespaces/${namespace}/${kind}/${name}`;
    const found = await this.send<{ data?: Record<string, string> }>('GET', path);
    if (found === undefined) throw new Error(`there is no ${path}`);
    const decode = (value: string): string => (kind === 'secrets' ? Buffer.from(value, 'base64').toString() : value);
    return new Map(Object.entries(found.data ?? {}).map(([key, value]) => [key, decode(value)]));
  }
}
