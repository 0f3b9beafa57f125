/** What the workloads of `tidelog/kafka` share: a network, the phases of a run, and waits with a time limit. */
import type { Api } from '../../../src/wire/api-keys.ts'
import { formatError } from '../../single/world.ts'
import type { NodesRun } from '../run.ts'
import { type Logs, readLogs } from './logs.ts'
import { ClientNetwork } from './network.ts'
import type { ClientProcess } from './process.ts'

/** The time for each step of the recovery. The client's regular refresh of metadata must not be what ends a wait. */
export const healedLimitMs = 15_000
/** A close without faults must need less. */
export const closeMs = 10_000

/** Runs the programs during `trouble`, which must end each fault that it starts. */
export async function withPrograms<P extends Programs>(
  programs: P,
  trouble: (programs: P) => Promise<void>,
): Promise<void> {
  const { run } = programs
  const onRejection = (error: unknown) => run.broken('unhandled rejection', formatError(error))
  process.on('unhandledRejection', onRejection)
  try {
    await programs.begin()
    if (!run.isBroken) await trouble(programs)
    if (!run.isBroken) await programs.finish()
  } finally {
    process.off('unhandledRejection', onRejection)
  }
}

export abstract class Programs {
  readonly run: NodesRun
  readonly network: ClientNetwork
  /** The requests at which faults of connections aim. */
  abstract readonly busyApis: readonly Api[]

  constructor(run: NodesRun) {
    this.run = run
    this.network = new ClientNetwork(run)
  }

  /** The processes that have not ended. */
  abstract get processes(): ClientProcess[]
  abstract begin(): Promise<void>
  /** Call this after the faults. */
  abstract finish(): Promise<void>

  protected async mustCatchUp(kind: string, whyBehind: () => string | null): Promise<void> {
    const { run } = this
    const beganMs = run.scheduler.nowMs
    if (!(await run.poll(() => whyBehind() === null, 100, healedLimitMs)) && !run.isBroken)
      run.broken(kind, `${healedLimitMs} ms after the faults, ${whyBehind()}`)
    if (run.scheduler.nowMs - beganMs > healedLimitMs / 2) run.count('client: recoveries that took half of their time')
  }

  protected async read(topics: readonly string[]): Promise<Logs> {
    return (await this.mustEnd('the logs are read', readLogs(this.run, topics))) ?? new Map()
  }

  protected async mustEnd<T>(what: string, work: Promise<T>): Promise<T | undefined> {
    const { run } = this
    const ended = await run.complete(work, 4 * healedLimitMs)
    if (ended === null && !run.isBroken) run.broken('stuck', `the run waits for ever until ${what}`)
    return ended?.value
  }
}
