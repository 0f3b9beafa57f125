/** The plan of `tidelog apply`: what differs from the file, and the requests that change it. */

import { exitCodes } from '../../base/errors.ts'
import type { ClusterConnection } from '../client/connection.ts'
import { CliError, failureOf, kafkaErrorName } from '../terminal/failure.ts'
import type { Risk } from './risks.ts'

export interface Problem {
  readonly line: number
  readonly message: string
  /** Set if the cluster has refused. */
  readonly exitCode?: number
}

export interface Change {
  readonly line: number
  readonly action: 'create' | 'update'
  readonly kind: 'topic' | 'user' | 'acl' | 'quota'
  readonly name: string
  readonly detail: string
  readonly needs: Risk | null
}

export interface Step {
  readonly changes: readonly Change[]
  /** The step changes how the command itself must log in. */
  readonly endsConnection?: boolean
  /** Steps with the same number run simultaneously, except that those of one topic stay in order. */
  readonly batch?: number
  run(cluster: ClusterConnection): Promise<unknown>
}

export class Plan {
  readonly steps: Step[] = []
  readonly problems: Problem[] = []
  /** Changes that the cluster refuses. It may accept them after an upgrade, so they still tell what needs `--allow`. */
  readonly refused: Change[] = []

  /** Records a refusal as a problem of that line. Throws if the cluster could not answer. */
  async check(line: number, what: string, ask: () => Promise<unknown>): Promise<void> {
    try {
      await ask()
    } catch (error) {
      const failure = classified(error, what)
      if (isPassing(failure)) throw failure
      this.problems.push({ line, message: failure.message, exitCode: failure.exitCode })
    }
  }
}

const passingErrors = /^(?:REQUEST_TIMED_OUT|NOT_CONTROLLER|THROTTLING_QUOTA_EXCEEDED|\w+_NOT_AVAILABLE)$/

/** Like `failureOf`, but transient errors get an exit code on which `--wait` retries. */
export function classified(error: unknown, doing = ''): CliError {
  const failure = failureOf(error, doing)
  return passingErrors.test(kafkaErrorName(error) ?? '') ? new CliError(exitCodes.unhealthy, failure.message) : failure
}

export const isPassing = ({ exitCode }: Pick<Problem, 'exitCode'>): boolean =>
  exitCode === exitCodes.unreachable || exitCode === exitCodes.unhealthy
