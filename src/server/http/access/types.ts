/** The JSON of sessions, users and ACLs. The console imports this file, so it imports nothing. */

export interface Permission {
  readonly allowed: boolean
  /** Why not, and what would allow it. */
  readonly reason: string | null
}

export interface SessionInfo {
  /** Null where the node has no users, and before a login. */
  readonly user: string | null
  /** `none`: the node asks for none. `required`: the client has yet to log in. */
  readonly authentication: 'none' | 'required' | 'session' | 'certificate' | 'header'
  /** How a client can log in on this connection. A password needs TLS or loopback. */
  readonly methods: readonly ('password' | 'token')[]
  readonly expiresAtMs: number | null
  /** What the node's settings allow this client. ACLs apply besides. */
  readonly changes: Permission
  readonly records: Permission
}

export interface NewSession {
  readonly session: string
  readonly expiresAtMs: number
}

export interface UserRow {
  readonly name: string
  readonly superUser: boolean
  readonly mechanisms: readonly string[]
}

export interface UserList {
  readonly users: readonly UserRow[]
  readonly next: string | null
}

export const aclResourceTypes = ['topic', 'group', 'cluster', 'transactional-id', 'delegation-token', 'user'] as const
export type AclResourceType = (typeof aclResourceTypes)[number]

export interface AclRow {
  readonly principal: string
  readonly permission: 'allow' | 'deny'
  readonly operation: string
  readonly resourceType: AclResourceType
  readonly patternType: 'literal' | 'prefixed'
  readonly resourceName: string
  readonly host: string
}

export interface AclList {
  /** False while there is no user and no authorizer: every client may do everything. */
  readonly enforced: boolean
  /** `allow.everyone.if.no.acl.found` */
  readonly openWithoutAcls: boolean
  readonly acls: readonly AclRow[]
  /** Of all pages. */
  readonly total: number
  readonly next: string | null
}

export const decisionReasons = [
  'not-enforced',
  'super-user',
  'acl',
  'no-matching-acl',
  'resource-without-acls',
] as const

export interface AclDecision {
  readonly allowed: boolean
  readonly reason: (typeof decisionReasons)[number]
  /** The one that decides, if the reason is `acl`. */
  readonly acl: AclRow | null
}

export interface AclPreview {
  /** The operations on the cluster that the client has now and would lose. Without `alter` it cannot undo the change. */
  readonly lost: readonly ('describe' | 'alter')[]
}
