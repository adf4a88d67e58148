/** Finds out how to reach a bucket, from the variables, profiles and roles that the tools of AWS use. */

export type Variables = Readonly<Record<string, string | undefined>>;

/** `path`: `https://host/bucket/key`. `virtual`: `https://bucket.host/key`. */
type AddressingStyle = 'path' | 'virtual';

interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

export interface CredentialSource {
  /** Temporary credentials are renewed before they expire. */
  get(): Promise<Credentials>;
  /** Makes the next `get` look them up again. Absent if they cannot change. */
  forget?(): void;
}

export interface BucketSettings {
  /** `https://host:port`. */
  readonly endpoint: string;
  readonly addressing: AddressingStyle;
  readonly region: string;
  readonly credentials: CredentialSource;
  readonly bucket: string;
}

/** Rejects with an error for the operator. Unless `variables` have a key, the SDK also reads those of the process. */
export async function settingsOf(variables: Variables, bucket: string): Promise<BucketSettings> {
  const get = (...names: readonly string[]): string | undefined =>
    names.map((name) => variables[name]).find((value) => value !== undefined && value !== '');
  const fixed = credentialsIn(get);
  const profile = fixed === undefined ? await profileOf(get('AWS_PROFILE')) : {};
  const region = get('AWS_REGION', 'AWS_DEFAULT_REGION') ?? profile['region'] ?? 'us-east-1';
  const custom =
    get('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL') ?? profile['s3.endpoint_url'] ?? profile['endpoint_url'];
  const endpoint = custom ?? `https://s3.${region}.amazonaws.com`;
  if (!/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint)) {
    throw new Error(`AWS_ENDPOINT_URL must be a URL such as https://host:port, not ${endpoint}`);
  }
  const style = get('AWS_S3_ADDRESSING_STYLE') ?? profile['s3.addressing_style'] ?? 'auto';
  const addressing = addressingOf(style, bucket, custom === undefined);
  if (addressing === 'virtual' && /^[\d.]+$|^\[/.test(new URL(endpoint).hostname)) {
    throw new Error(`AWS_S3_ADDRESSING_STYLE=virtual needs an endpoint with a host name, not ${endpoint}`);
  }
  return { endpoint, addressing, region, credentials: fixed ?? (await providerChain(region)), bucket };
}

/** A key in the environment overrides every profile. The SDK would prefer AWS_PROFILE, and so move an existing job. */
function credentialsIn(get: (name: string) => string | undefined): CredentialSource | undefined {
  const [accessKeyId, secretAccessKey] = [get('AWS_ACCESS_KEY_ID'), get('AWS_SECRET_ACCESS_KEY')];
  if (accessKeyId === undefined && secretAccessKey === undefined) return undefined;
  if (accessKeyId === undefined || secretAccessKey === undefined)
    throw new Error('set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither');
  const fixed = { accessKeyId, secretAccessKey, sessionToken: get('AWS_SESSION_TOKEN') };
  return { get: () => Promise.resolve(fixed) };
}

async function profileOf(name: string | undefined): Promise<Variables> {
  const { parseKnownFiles } = await import('@smithy/core/config');
  const sections = await parseKnownFiles({});
  const profile = sections[name ?? 'default'];
  // The SDK would go on to the role of the machine, which is another account than the operator has named.
  if (name !== undefined && profile === undefined) throw new Error(`AWS_PROFILE names ${name}, which does not exist`);
  return { ...profile, ...sections[`services.${profile?.['services']}`] };
}

async function providerChain(region: string): Promise<CredentialSource> {
  const { defaultProvider } = await import('@aws-sdk/credential-provider-node');
  let provider: (() => Promise<Credentials>) | undefined;
  return {
    get: () => (provider ??= defaultProvider({ ignoreCache: true, parentClientConfig: { region } }))(),
    forget: () => (provider = undefined),
  };
}

/** Amazon prefers virtual hosts, but its certificate does not cover a bucket name with dots. Most other stores expect paths. */
function addressingOf(style: string, bucket: string, isAmazon: boolean): AddressingStyle {
  if (style === 'path' || style === 'virtual') return style;
  if (style !== 'auto') throw new Error(`AWS_S3_ADDRESSING_STYLE must be auto, path or virtual, not ${style}`);
  return isAmazon && /^[a-z\d][a-z\d-]{1,61}[a-z\d]$/.test(bucket) ? 'virtual' : 'path';
}

/** Returns the URL of an object, or with an empty key that of the bucket. */
export function objectUrl({ endpoint, addressing, bucket }: BucketSettings, key: string): URL {
  const segments = addressing === 'path' ? [bucket, ...key.split('/')] : key.split('/');
  const url = new URL(`${endpoint.replace(/\/+$/, '')}/${segments.map(encodeURIComponent).join('/')}`);
  if (addressing === 'virtual') url.hostname = `${bucket}.${url.hostname}`;
  return url;
}
