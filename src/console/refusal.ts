/** The reasons for which the console refuses a whole request. */

export const httpStatus = {
  OK: 200,
  BAD_REQUEST: 400,
  UNAUTHORIZED: 401,
  FORBIDDEN: 403,
  NOT_FOUND: 404,
  METHOD_NOT_ALLOWED: 405,
  CONFLICT: 409,
  TOO_LARGE: 413,
  FAILED: 500,
  UNAVAILABLE: 503,
} as const;

export class Refusal extends Error {
  override readonly name = 'Refusal';
  readonly status: number;

  /** `message` begins with an error code, as in Redis. */
  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export function badRequest(what: string): Refusal {
  return new Refusal(httpStatus.BAD_REQUEST, `ERR ${what}`);
}
