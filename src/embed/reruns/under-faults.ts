/** Runs a test once without a fault, and then once for each fault that it could have met (decision 144). */
import { TidelogError } from '../../base/errors.ts'
import { bodyOf } from '../../broker/request/intercept.ts'
import { nodeClock } from '../../platform/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { type EmbeddedBroker, startBroker } from '../broker.ts'
import { shown, wrongOption, wrongUse } from '../failure.ts'
import { type BrokerStartOptions, checkNames, wholeOption } from '../options.ts'
import { type FaultKind, FaultPlan, faultKinds, faultNamePattern } from './fault-plan.ts'
import { ReadFaults } from './read-faults.ts'
import { WriteFaults } from './write-faults.ts'

export interface UnderFaultsOptions {
  /** The options of each run's broker, which keeps its data in memory. */
  readonly broker?: BrokerStartOptions
  /** How many faults are tried at most, the earliest of each kind first. Defaults to 20. */
  readonly faultsMax?: number
  /** Tries only these kinds of faults. Defaults to all. */
  readonly kinds?: readonly FaultKind[]
  /** The name of a fault, from an earlier failure. The test then runs only once, with that fault. */
  readonly replay?: string
  /** How long one run may take. Defaults to 60 s. */
  readonly timeoutMs?: number
}

/** The names of faults, by what came of them. */
export interface FaultReport {
  /** The test met these faults, and passed. */
  readonly passed: string[]
  /** Their runs passed, but ended before the fault could happen. */
  readonly notMet: string[]
  /** The test failed once under each of these, and not again. */
  readonly notRepeated: string[]
  /** Whether more faults were possible than `faultsMax`. */
  readonly isLimited: boolean
}

export interface RerunFailure {
  readonly error: unknown
  /** Null if the test fails without a fault. */
  readonly fault: string | null
  /** Empty if the first run has failed. */
  readonly explanation: string
}

type Test = (broker: EmbeddedBroker) => unknown
type Run = { readonly plan: FaultPlan; readonly failed: { readonly error: unknown } | null }

const optionNames = new Set([
  'broker',
  'faultsMax',
  'kinds',
  'replay',
  'timeoutMs',
] satisfies (keyof UnderFaultsOptions)[])
/** A failure must occur again within this many runs. */
const repeatsMax = 2
/** With KIP-848 the broker chooses the interval, and each rebalance waits for several heartbeats. */
const quickHeartbeats = { 'group.consumer.heartbeat.interval.ms': 100, 'group.consumer.min.heartbeat.interval.ms': 100 }

/**
 * Calls `test` with a new broker, and again with a new broker for each fault that Kafka's contract allows at the records of
 * that run. Each run must build its own application state, and stop its clients.
 *
 * Rejects with the test's own error. Its message then also says what happened, and its `fault` is the name for `replay`.
 */
export async function underFaults(test: Test, options: UnderFaultsOptions = {}): Promise<FaultReport> {
  if (typeof test !== 'function') throw wrongUse(`underFaults needs a function, not ${shown(test)}.`)
  const { report, failure } = await rerun(test, options)
  if (failure !== null) throw explained(failure)
  for (const warning of warningsOf(report)) process.emitWarning(warning, 'TidelogWarning')
  return report
}

export function warningsOf({ passed, notMet, notRepeated }: FaultReport): string[] {
  return [
    passed.length + notMet.length + notRepeated.length === 0 &&
      'No fault was possible: no client wrote or read a record at the broker that the run was given.',
    notMet.length > 0 && `These faults were not tried, because their runs never met them: ${notMet.join(', ')}.`,
    notRepeated.length > 0 && `The test failed once, and not again, under these faults: ${notRepeated.join(', ')}.`,
  ].filter(warning => warning !== false)
}

export async function rerun(
  test: Test,
  options: UnderFaultsOptions,
): Promise<{ report: FaultReport; failure: RerunFailure | null }> {
  const { broker, faultsMax, kinds, replay, timeoutMs } = checked(options)
  const run = async (fault: string | null): Promise<Run> => {
    await using running = await startBroker({ ...broker, configs: { ...quickHeartbeats, ...broker.configs } })
    const plan = inject(running, fault, faultsMax + 1)
    return { plan, failed: await attempt(() => test(running), timeoutMs) }
  }
  const report = { passed: [] as string[], notMet: [] as string[], notRepeated: [] as string[], isLimited: false }
  const blame = (
    { plan, failed }: Run,
    fault: string | null,
    explanation = explanationOf(plan, fault, failed?.error),
  ) => ({
    report,
    failure: { error: failed?.error, fault: plan.sentence === null ? null : fault, explanation },
  })
  const clean = replay === undefined ? await run(null) : null
  if (clean?.failed) return blame(clean, null, '')
  const faults = clean?.plan.possible(kinds) ?? [replay as string]
  report.isLimited = faults.length > faultsMax
  for (const fault of faults.slice(0, faultsMax)) {
    const first = await run(fault)
    if (first.failed === null) {
      report[first.plan.sentence === null ? 'notMet' : 'passed'].push(fault)
      continue
    }
    if (clean === null || first.plan.sentence === null) return blame(first, fault)
    let again: Run | undefined
    for (let left = repeatsMax; left > 0 && !again?.failed; left--) again = await run(fault)
    if (again?.failed) {
      const control = again.plan.sentence === null ? again : await run(null)
      return blame(control.failed === null ? again : control, fault)
    }
    report.notRepeated.push(fault)
  }
  return { report, failure: null }
}

function inject({ parts }: EmbeddedBroker, fault: string | null, faultsMax: number): FaultPlan {
  const { server } = parts
  const inOrderOfCreation = () =>
    [...server.engine.node.metadata.topics.keys()].flatMap(id => server.engine.topicById(id) ?? [])
  const plan = new FaultPlan(fault, faultsMax, inOrderOfCreation)
  const [writes, reads] = [new WriteFaults(plan), new ReadFaults(plan, parts)]
  parts.observers.add({
    meet(call) {
      const produce = bodyOf(call, apis.produce)
      return produce === null ? reads.meet(call) : writes.produce(produce, server.engine)
    },
    passQueueCall: (work, call) => writes.passQueueCall(work, call),
  })
  return plan
}

async function attempt(test: () => unknown, timeoutMs: number): Promise<Run['failed']> {
  const late = Promise.withResolvers<never>()
  const timedOut = () => late.reject(new TidelogError('TIMED_OUT', `The test did not end within ${timeoutMs} ms.`))
  const timer = nodeClock.setTimer(timeoutMs, timedOut)
  try {
    await Promise.race([(async () => test())(), late.promise])
    return null
  } catch (error) {
    return { error }
  } finally {
    timer.cancel()
  }
}

function explanationOf({ sentence }: FaultPlan, fault: string | null, error: unknown): string {
  if (sentence === null) return 'The test failed in a run that met no fault, so no fault is to blame.'
  const { code, name } = Object(error)
  const timeout = ' The test then timed out: it hangs after this fault, or does not wait long enough.'
  return `${sentence}${code === 'TIMED_OUT' || name === 'TimeoutError' ? timeout : ''} To run only this fault, set replay to '${fault}'.`
}

/** Test runners print the stack, which begins with the message. */
function explained({ error, fault, explanation }: RerunFailure): unknown {
  if (explanation === '') return error
  const own = typeof error === 'object' && error !== null && 'message' in error && Object.isExtensible(error)
  const target = (own ? error : new Error(String(error), { cause: error })) as Error
  const message = `${target.message.trimEnd()}\n\n${explanation}\n`
  const stack = target.stack?.replace(target.message, () => message)
  for (const [name, value] of Object.entries({ message, stack, fault }))
    Object.defineProperty(target, name, { value, writable: true, configurable: true })
  return target
}

function checked(options: UnderFaultsOptions) {
  checkNames(options, optionNames, 'underFaults')
  const { broker = {}, faultsMax = 20, kinds = faultKinds, replay, timeoutMs = 60_000 } = options
  if ('brokers' in broker) throw wrongOption('Reruns need a single broker, so they do not take the option brokers.')
  if ((broker.storage ?? 'memory') !== 'memory')
    throw wrongOption("Each run needs a new broker, so storage must be 'memory'.")
  if (!Array.isArray(kinds) || kinds.some(kind => !faultKinds.includes(kind)))
    throw wrongOption(`kinds must be a list of these: ${faultKinds.join(', ')}.`)
  if (replay !== undefined && !faultNamePattern.test(replay))
    throw wrongOption(`replay must be the name of a fault, such as 'refusal/topic1/record1', not ${shown(replay)}.`)
  wholeOption('faultsMax', faultsMax, 1, 1000)
  wholeOption('timeoutMs', timeoutMs, 1, 2 ** 31 - 1)
  return { broker, faultsMax, kinds, replay, timeoutMs }
}
