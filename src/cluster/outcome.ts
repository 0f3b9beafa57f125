/** The result of a metadata command. A refused command changes nothing. */
export type Outcome = Done | Refused

export interface Done {
  readonly ok: true
  readonly value: number
}

export interface Refused {
  readonly ok: false
  readonly error: Refusal
  readonly message: string
}

export type Refusal =
  /** The name or the id is taken. */
  | 'EXISTS'
  /** The topic, partition, segment or node that the command refers to does not exist. */
  | 'UNKNOWN'
  /** The command was proposed for an outdated state. The proposer should read the metadata again. */
  | 'STALE'
  /** The command would violate a constraint in any state. */
  | 'INVALID'
  /** The cluster has not finalized the feature level that the command needs. */
  | 'FEATURE'
  /** The command would exceed a limit of a tenant. */
  | 'LIMIT'

export const done = (value = 0): Done => ({ ok: true, value })
export const refused = (error: Refusal, message: string): Refused => ({ ok: false, error, message })

/**
 * The refusal of a late retry. So many commands were applied since its first attempt that the metadata no longer knows
 * whether it was applied.
 */
export const tooOld = refused('STALE', 'the request is too old')
export const isTooOld = (outcome: Outcome): boolean => !outcome.ok && outcome.message === tooOld.message
