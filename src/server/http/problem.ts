/** HTTP errors as the client receives them: a code for programs, a message, and a hint on what to do. */

export const problemStatus = {
  BAD_REQUEST: 400,
  LOGIN_REQUIRED: 401,
  NOT_ALLOWED: 403,
  FOREIGN_HOST: 403,
  FOREIGN_ORIGIN: 403,
  WRITES_DISABLED: 403,
  RECORDS_DISABLED: 403,
  UNKNOWN_PATH: 404,
  UNKNOWN_TOPIC: 404,
  UNKNOWN_GROUP: 404,
  UNKNOWN_NODE: 404,
  UNKNOWN_USER: 404,
  UNKNOWN_RECORD: 404,
  UNKNOWN_SUBJECT: 404,
  UNKNOWN_NAMESPACE: 404,
  UNKNOWN_TABLE: 404,
  METHOD_NOT_ALLOWED: 405,
  TOO_SLOW: 408,
  LOCK_LOST: 409,
  CONFLICT: 409,
  STALE_BASIS: 409,
  BODY_TOO_LARGE: 413,
  RECORD_TOO_LARGE: 413,
  NOT_JSON: 415,
  UPGRADE_REQUIRED: 426,
  TOO_MANY: 429,
  HEADERS_TOO_LARGE: 431,
  FAILED: 500,
  UNKNOWN_METHOD: 501,
  NOT_READY: 503,
  BUSY: 503,
  UNAVAILABLE: 503,
} as const satisfies Readonly<Record<string, number>>

export type ProblemCode = keyof typeof problemStatus

export interface Problem {
  readonly code: ProblemCode
  /** What is wrong, and where. */
  readonly message: string
  /** What to do about it. */
  readonly hint: string
  /** The schema registry's own code, which begins with the HTTP status. */
  readonly registryCode?: number
}

/** A route throws this to send an error response. */
export class HttpProblem extends Error {
  override readonly name = 'HttpProblem'
  readonly problem: Problem

  constructor(code: ProblemCode, message: string, hint: string, registryCode?: number) {
    super(message)
    this.problem = { code, message, hint, ...(registryCode !== undefined && { registryCode }) }
  }
}

export const problem = (code: ProblemCode, message: string, hint: string): Problem => ({ code, message, hint })

/** Newer serializers first ask under `/associations`, and need the registry's 404 there. */
export const isRegistryPath = (url = ''): boolean =>
  /^\/+(?:schemas|subjects|compatibility|config|mode|contexts|associations)(?:[/?]|$)/.test(url)

export const isCatalogPath = (url = ''): boolean => /^\/+iceberg(?:[/?]|$)/.test(url)

/**
 * The error for a write or a token request to the catalog. Clients ask for a token if they are given a `credential`,
 * and DuckDB does so by default.
 */
export const catalogIsReadOnly = (path: string): Problem =>
  path.endsWith('/oauth/tokens')
    ? problem('METHOD_NOT_ALLOWED', 'the catalog issues no tokens', 'see docs/tables.md for how to authenticate')
    : problem('METHOD_NOT_ALLOWED', 'the catalog is read-only', 'only the broker writes to the table of a topic')

/** Iceberg's clients choose their exception by the status and this type. */
const catalogErrorTypes: Partial<Record<ProblemCode, string>> = {
  BAD_REQUEST: 'BadRequestException',
  LOGIN_REQUIRED: 'NotAuthorizedException',
  NOT_ALLOWED: 'ForbiddenException',
  UNKNOWN_NAMESPACE: 'NoSuchNamespaceException',
  UNKNOWN_TABLE: 'NoSuchTableException',
}

export const statusOfRegistryCode = (code: number): number => (code < 1000 ? code : Math.floor(code / 100))

/** The status and body of an error response. Clients of the registry and the catalog expect their API's form for every error. */
export function responseTo(url: string | undefined, refusal: Problem): { status: number; body: object } {
  const { registryCode, ...body } = refusal
  const status = problemStatus[body.code]
  if (isCatalogPath(url)) {
    const type = catalogErrorTypes[body.code] ?? 'RESTException'
    return { status, body: { error: { code: status, type, message: `${body.message}; ${body.hint}` } } }
  }
  if (!isRegistryPath(url)) return { status, body }
  const message = registryCode === undefined ? `${body.message}; ${body.hint}` : body.message
  return { status: statusOfRegistryCode(registryCode ?? status), body: { error_code: registryCode ?? status, message } }
}
