/** Reads the XML documents with which a store answers: listings and errors. */

import { parseXml, XmlElement, XmlError } from '@rgrove/parse-xml';

/** Error codes after which the same request may succeed, whatever their status. The last two mean damage in transit. */
const TRANSIENT_CODES = new Set([
  'RequestTimeout',
  'RequestTimeoutException',
  'SlowDown',
  'InternalError',
  'BadDigest',
  'XAmzContentSHA256Mismatch',
]);

/** Request Timeout, Conflict (a concurrent request on the same object) and Too Many Requests. */
const TRANSIENT_STATUSES = new Set([408, 409, 429]);

export const NOT_IMPLEMENTED = 501;

/** An error document is short, so only a body up to this size is examined for one. */
export const MAX_ERROR_BYTES = 16 * 1024;

/** The store has refused a request, and will again. */
export class Refused extends Error {
  readonly status: number;
  readonly code: string;

  constructor(message: string, status = 0, code = '') {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export interface ListingPage {
  readonly objects: readonly { readonly key: string; readonly bytes: number }[];
  readonly isTruncated: boolean;
  readonly nextToken: string;
}

/** Throws for anything but a whole listing, such as the page of a proxy, which would look like an empty bucket. */
export function listingIn(body: Buffer): ListingPage {
  const root = rootOf(body);
  if (root === undefined && body.includes('<ListBucketResult')) throw new Error('a listing is truncated');
  if (root?.name !== 'ListBucketResult') throw new Refused('the reply is not an S3 listing');
  return {
    objects: childrenOf(root, 'Contents').map((each) => ({
      key: textIn(each, 'Key'),
      bytes: Number(textIn(each, 'Size')),
    })),
    isTruncated: textIn(root, 'IsTruncated').trim() === 'true',
    nextToken: textIn(root, 'NextContinuationToken'),
  };
}

/** S3 may send status 200 before it knows the outcome, and then report a failure in the body. */
export function isErrorDocument(body: Buffer): boolean {
  return body.length <= MAX_ERROR_BYTES && body.includes('<Error') && rootOf(body)?.name === 'Error';
}

/** Returns the error that the store reports. It is a `Refused` unless the same request may succeed later. */
export function failureOf({ status, statusText, headers }: Response, body: Buffer, region: string): Error {
  const root = rootOf(body);
  const actual = headers.get('x-amz-bucket-region') ?? textIn(root, 'Region');
  // A store that ignores regions may still name its own when an object is missing or has changed.
  if (actual !== '' && actual !== region && status >= 300 && status < 404)
    return new Refused(`the bucket is in region ${actual}, not ${region}: set AWS_REGION=${actual}`);
  const code = textIn(root, 'Code');
  const what = textIn(root, 'Message') || code || statusText || `status ${status}`;
  if ((status >= 500 && status !== NOT_IMPLEMENTED) || TRANSIENT_STATUSES.has(status) || TRANSIENT_CODES.has(code))
    return new Error(what);
  const elsewhere = textIn(root, 'Endpoint') || headers.get('location');
  if (status < 300 || status >= 400 || elsewhere === null) return new Refused(what, status, code);
  const named = /\bs3[.-]([a-z]{2}(?:-[a-z]+)+-\d+)\./.exec(elsewhere)?.[1];
  const advice = named === undefined ? 'check AWS_REGION and AWS_ENDPOINT_URL' : `set AWS_REGION=${named}`;
  return new Refused(`the store redirects to ${elsewhere}: ${advice}`);
}

/** Returns undefined unless the body is well-formed XML. A store may send blanks first, to keep the connection open. */
function rootOf(body: Buffer): XmlElement | undefined {
  try {
    return parseXml(body.toString().trimStart()).root ?? undefined;
  } catch (error) {
    if (error instanceof XmlError) return undefined;
    throw error;
  }
}

function childrenOf(parent: XmlElement | undefined, name: string): XmlElement[] {
  return (parent?.children ?? []).filter((each) => each instanceof XmlElement).filter((each) => each.name === name);
}

function textIn(parent: XmlElement | undefined, name: string): string {
  return childrenOf(parent, name)[0]?.text ?? '';
}
