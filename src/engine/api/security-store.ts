/** Reads and changes users, ACLs, quotas and tenants for the handlers. They are metadata, so they are the same on every node. */
import { subnetAcls } from '../../base/feature-levels.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { SecurityCommand, SecurityState } from '../../cluster/security-state.ts'
import type { Acl } from '../../security/acl.ts'
import { subnetOf } from '../../security/addresses.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { ChangeOutcome } from './change-outcome.ts'
import type { Feature, Features } from './features.ts'

export const subnets: Feature = { level: subnetAcls, name: 'ACLs for subnets' }

export class SecurityStore {
  readonly #state: () => SecurityState
  readonly #propose: (command: SecurityCommand) => Promise<Outcome>
  readonly #features: () => Features

  constructor(
    state: () => SecurityState,
    propose: (command: SecurityCommand) => Promise<Outcome>,
    features: () => Features,
  ) {
    this.#features = features
    this.#state = state
    this.#propose = propose
  }

  /** The users, ACLs and quotas in this node's metadata. Restoring the metadata from a snapshot replaces the object. */
  get state(): SecurityState {
    return this.#state()
  }

  /** When this resolves, the change is durable and applied on this node. */
  async change(command: SecurityCommand): Promise<ChangeOutcome> {
    return changeOutcomeOf(await this.#propose(command))
  }

  /** Like `change`. If an addition names a subnet, it first raises the feature level, or else changes nothing. */
  async changeAcls(removals: readonly Acl[], additions: readonly Acl[]): Promise<ChangeOutcome> {
    const matchesSubnets = additions.some(({ host }) => subnetOf(host) !== null)
    const refusal = matchesSubnets ? await this.#features().requireLevel(subnets) : null
    return refusal ?? this.change({ do: 'changeAcls', removals, additions, matchesSubnets })
  }
}

export function changeOutcomeOf(outcome: Outcome): ChangeOutcome {
  return outcome.ok ? { error: 'NONE', message: null } : { error: errors[outcome.error], message: outcome.message }
}

const errors: Readonly<Record<Extract<Outcome, { ok: false }>['error'], KafkaErrorName>> = {
  EXISTS: 'DUPLICATE_RESOURCE',
  UNKNOWN: 'RESOURCE_NOT_FOUND',
  STALE: 'REQUEST_TIMED_OUT',
  INVALID: 'INVALID_REQUEST',
  FEATURE: 'UNSUPPORTED_VERSION',
  LIMIT: 'POLICY_VIOLATION',
}
