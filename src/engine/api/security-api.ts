/** Reads and changes users, ACLs, quotas and tenants for the handlers. They are metadata, so they are the same on every node. */
import type { Outcome } from '../../cluster/outcome.ts'
import type { SecurityCommand, SecurityState } from '../../cluster/security-state.ts'
import { type AccessSettings, promotesFirstUser } from '../../config/access-settings.ts'
import type { Acl } from '../../security/acl.ts'
import { subnetOf } from '../../security/addresses.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { ChangeOutcome } from './change-outcome.ts'

export class SecurityApi {
  readonly #state: () => SecurityState
  readonly #propose: (command: SecurityCommand) => Promise<Outcome>

  constructor(state: () => SecurityState, propose: (command: SecurityCommand) => Promise<Outcome>) {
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

  /** The field `hasNamedSuperUsers` of a command that may create this user. */
  withholdsPromotion(access: AccessSettings, user: string): boolean {
    return !promotesFirstUser(access, this.state.tenants.ofUser(user) !== undefined)
  }

  /** Like `change`. The subnets among the additions match clients. */
  changeAcls(removals: readonly Acl[], additions: readonly Acl[]): Promise<ChangeOutcome> {
    const matchesSubnets = additions.some(({ host }) => subnetOf(host) !== null)
    return this.change({ do: 'changeAcls', removals, additions, matchesSubnets })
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
